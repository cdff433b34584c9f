// Codecs, the values that they get, and the bytes that are left of those on the disk and on the way to the consumer.

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each at its fastest level.
var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"lz4":    kgo.Lz4Compression(),
	"snappy": kgo.SnappyCompression(),
	"zstd":   kgo.ZstdCompression().WithLevel(1),
}

// newValues returns the values that the records get in turn. Without a codec, a few random ones stay in the processor's cache.
func newValues(o options) [][]byte {
	length := o.payload - keyBytes
	if o.codec == "none" {
		random := make([]byte, 16*length)
		rand.Read(random)
		return slices.Collect(slices.Chunk(random, length))
	}
	events, err := os.ReadFile(o.events)
	must(err)
	if len(events) < o.batchBytes {
		must(fmt.Errorf("-events %s is shorter than a batch, which would repeat it", o.events))
	}
	return slices.Collect(slices.Chunk(events[:len(events)/length*length], length))
}

// logBytes is the size of the partition's log at its leader.
func logBytes(ctx context.Context, client *kgo.Client, o options) (size int64) {
	request := kmsg.NewPtrDescribeLogDirsRequest()
	request.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: o.topic, Partitions: []int32{0}}}
	response, err := client.SeedBrokers()[0].Request(ctx, request)
	must(err)
	for _, folder := range response.(*kmsg.DescribeLogDirsResponse).Dirs {
		for _, topic := range folder.Topics {
			for _, partition := range topic.Partitions {
				size += partition.Size
			}
		}
	}
	return size
}

// readCounter counts the bytes of a client's responses, without those of TLS.
type readCounter struct{ atomic.Int64 }

func (c *readCounter) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, bytes int, _, _ time.Duration, _ error) {
	c.Add(int64(bytes))
}

// bufferPool lets the consumer unpack into the same buffers again.
type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte {
	if buffer, ok := p.pool.Get().(*[]byte); ok {
		return *buffer
	}
	return nil
}

func (p *bufferPool) PutDecompressBytes(buffer []byte) { p.pool.Put(&buffer) }
