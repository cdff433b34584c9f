// A topic whose partitions are spread over all brokers.

package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func newClusterClient(address string, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, kgo.SeedBrokers(address), kgo.DisableClientMetrics(), kgo.MetadataMinAge(startInterval))...)
	must(err)
	return client
}

// createWideTopic waits for the brokers.
func createWideTopic(ctx context.Context, o options) {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = o.topic, int32(o.shards), int16(o.replicas)
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new(fmt.Sprint(o.replicas/2 + 1))}}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	client := newClient(o, kgo.RequestRetries(0))
	retry(func() error { return createUnlessExists(ctx, client, request) })
	retry(func() error { return checkInSync(ctx, client, o) })
}

// setRetention can empty a topic, unlike DeleteRecords, which leaves the open segments. It fails unless all replicas are in sync.
func setRetention(ctx context.Context, o options) {
	must(checkInSync(ctx, newClient(o), o))
	alterTopic(ctx, o, setting{Name: "retention.bytes", Value: new(fmt.Sprint(o.retention))})
}

// The timestamps that ask for the two ends of a partition.
const earliest, latest = -2, -1

// listOffsets waits until each partition has a leader.
func listOffsets(ctx context.Context, address, name string, shards int, timestamp int64) map[int32]int64 {
	client := newClusterClient(address)
	defer client.Close()
	topic := kmsg.ListOffsetsRequestTopic{Topic: name}
	for shard := range int32(shards) {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = shard, timestamp
		topic.Partitions = append(topic.Partitions, partition)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, topic)
	offsets := map[int32]int64{}
	retry(func() error {
		response, err := request.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		for _, partition := range response.Topics[0].Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return err
			}
			offsets[partition.Partition] = partition.Offset
		}
		return nil
	})
	return offsets
}
