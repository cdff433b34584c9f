// Reads stored records as fast as it can, without a group and without publishers.

package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type replayed struct {
	Records int64   `json:"records"`
	Seconds float64 `json:"seconds"`
}

// replay reads the older half of one shard, or of all. A broker may have newer records in its rings.
func replay(ctx context.Context, o options) replayed {
	firsts, ends := listOffsets(ctx, o.address, o.topic, o.shards, earliest), listOffsets(ctx, o.address, o.topic, o.shards, latest)
	from, until := map[int32]kgo.Offset{}, map[int32]int64{}
	for shard, first := range firsts {
		if o.only < 0 || o.only == int(shard) {
			from[shard], until[shard] = kgo.NewOffset().At(first), (first+ends[shard])/2
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*drainTimeout)
	defer cancel()
	began, records := time.Now(), int64(0)
	client := newClusterClient(o.address, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{o.topic: from}), kgo.WithPools(&recordPool{}))
	defer client.Close()
	for len(until) > 0 {
		fetches := client.PollFetches(ctx)
		must(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			if end, isRead := until[record.Partition]; isRead && record.Offset >= end {
				delete(until, record.Partition)
				client.PauseFetchPartitions(map[string][]int32{o.topic: {record.Partition}})
			}
			record.Recycle()
		})
	}
	return replayed{records, time.Since(began).Seconds()}
}
