// The clients' settings, and the topic.

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	retryInterval = 20 * time.Millisecond
	// Brokers that are starting need the processors more than our questions.
	startInterval = 250 * time.Millisecond
	startTimeout  = 5 * time.Minute
)

type dialer = func(ctx context.Context, network, address string) (net.Conn, error)

func dialAny(o options) dialer {
	if o.ca == "" {
		return new(net.Dialer).DialContext
	}
	pem, err := os.ReadFile(o.ca)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return (&tls.Dialer{Config: &tls.Config{RootCAs: roots, DynamicRecordSizingDisabled: true}}).DialContext
}

// dialLeader refuses other brokers than the leader. They may be stopped, and a request for metadata would then wait.
func dialLeader(o options) dialer {
	dial := dialAny(o)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != o.address {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New(address + " is not the leader")}
		}
		return dial(ctx, network, address)
	}
}

func newClient(o options, more ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(o.address),
		kgo.Dialer(dialLeader(o)),
		kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(retryInterval),
		kgo.RetryBackoffFn(func(int) time.Duration { return retryInterval }),
	}
	client, err := kgo.NewClient(append(common, more...)...)
	must(err)
	return client
}

// newProducer is idempotent and has acks=all, as Kafka's own producer has by default.
func newProducer(o options, linger time.Duration, more ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.DefaultProduceTopic(o.topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(codecs[o.codec]),
		kgo.ProducerLinger(linger),
		kgo.ProducerBatchMaxBytes(int32(o.batchBytes)),
		kgo.MaxBufferedRecords(1 << 20),
	}
	return newClient(o, append(common, more...)...)
}

func newConsumer(o options, from int64, read *readCounter) *kgo.Client {
	const batchHeaderRoom = 4096
	return newClient(o,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{o.topic: {0: kgo.NewOffset().At(from)}}),
		kgo.FetchMaxPartitionBytes(int32(max(o.batchBytes, 1<<20)+batchHeaderRoom)),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.WithPools(&recordPool{}, &bufferPool{}),
		kgo.WithHooks(read),
	)
}

// A log rolls and deletes its segments only after a GiB. When that first happens, the JVM discards the compiled code of appends
// and reads. With these settings it happens early in the warm-up. The log still keeps more than is ever in flight.
var warmUpSettings = map[string]int{"segment.bytes": 8 << 20, "retention.bytes": 48 << 20}

// createTopic waits for the brokers. The partition gets the brokers from 1 on, and broker 1 leads it.
func createTopic(ctx context.Context, o options) {
	partition := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
	for id := range int32(o.replicas) {
		partition.Replicas = append(partition.Replicas, id+1)
	}
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = o.topic, -1, -1
	topic.ReplicaAssignment = append(topic.ReplicaAssignment, partition)
	set := func(name string, value int) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(fmt.Sprint(value))})
	}
	set("min.insync.replicas", o.replicas/2+1)
	for name, value := range warmUpSettings {
		set(name, value)
	}
	if o.fsync {
		set("flush.messages", 1)
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)

	client := newClient(o, kgo.RequestRetries(0))
	retry(func() error { return createUnlessExists(ctx, client, request) })
	retry(func() error { return checkInSync(ctx, client, o) })
}

func createUnlessExists(ctx context.Context, client *kgo.Client, request *kmsg.CreateTopicsRequest) error {
	response, err := client.SeedBrokers()[0].Request(ctx, request)
	if err != nil {
		return err
	}
	if code := response.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != kerr.TopicAlreadyExists.Code {
		return kerr.ErrorForCode(code)
	}
	return nil
}

// endWarmUp gives the topic the segments of server.properties.
func endWarmUp(ctx context.Context, o options) {
	var settings []setting
	for name := range warmUpSettings {
		settings = append(settings, setting{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	alterTopic(ctx, o, settings...)
}

type setting = kmsg.IncrementalAlterConfigsRequestResourceConfig

func alterTopic(ctx context.Context, o options, settings ...setting) {
	topic := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: o.topic, Configs: settings}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, topic)
	response, err := newClient(o).SeedBrokers()[0].Request(ctx, request)
	must(err)
	must(kerr.ErrorForCode(response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode))
}

func retry(try func() error) {
	deadline := time.Now().Add(startTimeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			must(err)
		}
		time.Sleep(startInterval)
	}
}

// checkInSync fails if acks=all would wait for fewer replicas than the results say.
func checkInSync(ctx context.Context, client *kgo.Client, o options) error {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &o.topic}}
	response, err := client.SeedBrokers()[0].Request(ctx, request)
	if err != nil {
		return err
	}
	topic := response.(*kmsg.MetadataResponse).Topics[0]
	if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
		return err
	}
	for _, partition := range topic.Partitions {
		if inSync := len(partition.ISR); inSync != o.replicas {
			return fmt.Errorf("%d of %d replicas are in sync", inSync, o.replicas)
		}
	}
	return nil
}
