// Scenarios of producers and consumers.

package main

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func one(text string) kmsg.RecordBatch { return newBatch(values(text)...) }

var recordScenarios = []scenario{
	{"unknown-topic", func(s *scene) {
		s.see("metadata", code(s.metadata(s.seed, s.unknownTopic().topic).Topics[0].ErrorCode))
		s.tryAll(s.unknownTopic())
	}},
	{"unknown-partition", func(s *scene) { s.tryAll(s.unknownPartition()) }},
	{"invalid-topic", func(s *scene) {
		s.see("metadata", code(s.metadata(s.seed, "two words").Topics[0].ErrorCode))
		s.tryAll(partition{"two words", 0})
	}},
	{"empty-partition", func(s *scene) {
		s.see("fetch", s.read(0))
		s.see("offsets", s.offsetAt(s.first(), earliest), s.offsetAt(s.first(), latest), s.offsetAt(s.first(), 0))
	}},
	{"fetch-from-offsets", func(s *scene) {
		s.write("a", "b", "c")
		s.write("d")
		s.see("all", s.read(0))
		s.see("inside a batch", s.read(1))
		s.see("at the end", s.read(4))
		s.see("offsets", s.offsetAt(s.first(), earliest), s.offsetAt(s.first(), latest))
	}},
	{"out-of-range", func(s *scene) {
		s.write("a")
		s.see("just beyond the end", s.read(2))
		s.see("far beyond the end", s.read(1<<40))
		s.see("negative", s.read(-5))
	}},
	{"fetch-limits", func(s *scene) {
		s.write(strings.Repeat("a", 1000))
		s.write("b")
		request := s.fetchRequest(s.first(), 0)
		request.MaxBytes = 1
		s.see("a response too small for one batch", s.fetch(request))
		request = s.fetchRequest(s.first(), 0)
		request.Topics[0].Partitions[0].PartitionMaxBytes = 1
		s.see("a partition too small for one batch", s.fetch(request))
	}},
	{"fetch-waits", func(s *scene) {
		request := s.fetchRequest(s.first(), 0)
		request.MinBytes, request.MaxWaitMillis = 1, 100
		s.see("in vain", s.fetch(request))
		consumer := dial(s.leader.RemoteAddr().String(), s.leader.versions)
		defer consumer.Close()
		request.MaxWaitMillis = 30_000
		response := start[*kmsg.FetchResponse](consumer, request)
		s.write("a")
		// Kafka may return the new record with the high watermark from before it.
		records, _, _ := strings.Cut(fetched(request, response()), " of ")
		s.see("for a record", records)
	}},
	{"fetch-options", func(s *scene) {
		s.write("a")
		request := s.fetchRequest(s.first(), 0)
		request.IsolationLevel = 1
		s.see("read committed", s.fetch(request))
		request.SessionID, request.SessionEpoch = 12345, 3
		s.see("unknown session", s.fetch(request))
	}},
	{"offsets-by-time", func(s *scene) {
		s.produce(newBatch(kmsg.Record{Value: []byte("a")}, kmsg.Record{Value: []byte("b"), TimestampDelta64: 1000}))
		before := s.listOffset(s.first(), anHourAgo-1)
		s.see("before all", code(before.ErrorCode), before.Offset, before.Timestamp-anHourAgo)
		s.see("between timestamps", s.offsetAt(s.first(), anHourAgo+500))
		s.see("in the future", s.offsetAt(s.first(), time.Now().Add(time.Hour).UnixMilli()))
	}},
	{"timestamps", func(s *scene) {
		s.see("unordered", s.produce(newBatch(kmsg.Record{Value: []byte("a"), TimestampDelta64: 7}, kmsg.Record{Value: []byte("b"), TimestampDelta64: -9})))
		s.see("fetch", s.read(0))
		s.see("tomorrow", s.produce(newBatch(kmsg.Record{Value: []byte("c"), TimestampDelta64: 25 * time.Hour.Milliseconds()})).error)
		s.see("before 1970", s.produce(newBatch(kmsg.Record{Value: []byte("d"), TimestampDelta64: -2 * anHourAgo})).error)
	}},
	{"too-large", func(s *scene) {
		megabyte := strings.Repeat("a", 1_000_000)
		s.see("a record of 1 MB", s.produce(one(megabyte)))
		s.see("fetch", s.read(0))
		s.see("a record of 2 MB", s.produce(one(megabyte+megabyte)))
		fiveMegabytes := newBatch(values(slices.Repeat([]string{megabyte}, 5)...)...)
		s.see("a batch of 5 MB", s.produce(fiveMegabytes))
		s.see("the same, compressed", s.produce(compressed(fiveMegabytes, kgo.ZstdCompression())).error)
		s.see("a batch of 2 MB", s.produce(newBatch(values(megabyte, megabyte)...)).error)
		s.see("70,000 records", s.produce(newBatch(values(slices.Repeat([]string{""}, 70_000)...)...)).error)
	}},
	{"compressions", func(s *scene) {
		var payloads [][]byte
		for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
			batch := compressed(newBatch(values(strings.Repeat("a", 5000), "b")...), codec)
			payloads = append(payloads, batch.Records)
			s.produce(batch)
		}
		isFetched := func(payload []byte, offset int64) bool {
			response := ask[*kmsg.FetchResponse](s.leader, s.fetchRequest(s.first(), offset))
			return bytes.Contains(response.Topics[0].Partitions[0].RecordBatches, payload)
		}
		s.see("fetch", s.read(0))
		for i, payload := range payloads {
			s.see(fmt.Sprint("codec ", i+1, ", fetched as sent"), isFetched(payload, 0))
		}
		s.see("from within a batch", s.read(1))
		s.see("from within a batch, fetched as sent", isFetched(payloads[0], 1))
	}},
	{"null-keys-and-values", func(s *scene) {
		key, empty := []byte("k"), []byte{}
		s.see("produce", s.produce(newBatch(kmsg.Record{Key: key}, kmsg.Record{Value: empty}, kmsg.Record{Key: key, Value: empty})))
		s.see("an empty key", s.produce(newBatch(kmsg.Record{Key: empty, Value: key})))
		s.see("fetch", s.read(0))
		s.see("a key of 100 kB", s.produce(newBatch(kmsg.Record{Key: make([]byte, 100_000), Value: key})).error)
		s.see("both null", s.produce(newBatch(kmsg.Record{})).error)
	}},
	{"headers", func(s *scene) {
		with := func(headers ...kmsg.Header) produced {
			return s.produce(newBatch(kmsg.Record{Value: []byte("v"), Headers: headers}))
		}
		header := kmsg.Header{Key: "h", Value: []byte("1")}
		with(header, kmsg.Header{Key: "größe", Value: []byte{}}, kmsg.Header{Key: "h", Value: []byte("2")})
		s.see("repeated and empty", s.read(0))
		with(kmsg.Header{Key: "h"})
		s.see("a null value", s.read(1))
		s.see("64", with(slices.Repeat([]kmsg.Header{header}, 64)...).error)
		s.see("65", with(slices.Repeat([]kmsg.Header{header}, 65)...).error)
		s.see("an empty name", with(kmsg.Header{Value: header.Value}).error)
		s.see("a name of 256 bytes", with(kmsg.Header{Key: strings.Repeat("n", 256), Value: header.Value}).error)
	}},
	{"bad-batches", func(s *scene) {
		good := encode(one("a"))
		s.see("a wrong checksum", s.produceBytes(s.first(), allReplicas, append(slices.Clone(good[:len(good)-1]), 1)))
		s.see("cut short", s.produceBytes(s.first(), allReplicas, good[:len(good)-1]))
		s.see("two in one partition", s.produceBytes(s.first(), allReplicas, slices.Concat(good, good)))
		s.see("without records", s.produce(newBatch()))
		batch := one("a")
		batch.NumRecords, batch.LastOffsetDelta = 2, 1
		s.see("a wrong count", s.produce(batch))
		s.see("nothing is stored", s.read(0))
	}},
	{"acks", func(s *scene) {
		s.see("1", s.produceBytes(s.first(), 1, encode(one("a"))))
		s.see("2", s.produceBytes(s.first(), 2, encode(one("b"))))
		s.leader.send(produceRequest(s.first(), 0, encode(one("c"))))
		s.see("all, after 0", s.produce(one("d")))
		s.see("fetch", s.read(0))
		s.leader.send(produceRequest(s.unknownPartition(), 0, encode(one("e"))))
		s.see("a refusal of 0 closes the connection", s.leader.isClosed())
	}},
	{"repeated-sequences", func(s *scene) {
		send := s.idempotentProducer()
		s.see("first", send(0, 0, "a", "b"), send(0, 2, "c"))
		s.see("the last again", send(0, 2, "c"))
		s.see("an earlier one again", send(0, 0, "a", "b"))
		s.see("overlapping", send(0, 2, "c", "d"))
		s.see("fetch", s.read(0))
	}},
	{"old-repeated-sequence", func(s *scene) {
		send := s.idempotentProducer()
		for sequence := range int32(7) {
			send(0, sequence, "a")
		}
		s.see("among the last five", send(0, 2, "a"))
		s.see("before them", send(0, 1, "a"))
		s.see("end", s.offsetAt(s.first(), latest))
	}},
	{"sequences-out-of-order", func(s *scene) {
		send := s.idempotentProducer()
		s.see("first", send(0, 0, "a"))
		s.see("a gap", send(0, 2, "c"))
		s.see("in order again", send(0, 1, "b"), send(0, 2, "c"))
		s.see("fetch", s.read(0))
	}},
	{"unknown-producer", func(s *scene) {
		s.write("a")
		send := s.idempotentProducer()
		// A quorum shard takes only the retry, so that it overtakes no earlier batch.
		send(0, 5, "b")
		s.see("begins at 5, and retries", send(0, 5, "b"))
	}},
	{"epochs", func(s *scene) {
		send := s.idempotentProducer()
		s.see("first", send(0, 0, "a"))
		s.see("a new one that does not begin at 0", send(1, 1, "x"))
		s.see("a new one", send(1, 0, "b"))
		s.see("the former", send(0, 1, "x"))
		s.see("the highest", send(math.MaxInt16-1, 0, "c"))
		s.see("fetch", s.read(0))
	}},
}

const firstFetchByID = 13

func (s *scene) tryAll(p partition) {
	s.see("produce", s.produceBytes(p, allReplicas, encode(one("a"))))
	fetchIn := func(version int16) string {
		c, request := connection{s.leader.Conn, versions{kmsg.Fetch.Int16(): version}}, s.fetchRequest(p, 0)
		return fetched(request, ask[*kmsg.FetchResponse](c, request))
	}
	s.see("fetch", fetchIn(min(s.leader.versions[kmsg.Fetch.Int16()], firstFetchByID-1)))
	s.see("fetch by id", fetchIn(firstFetchByID))
	s.see("list offsets", s.offsetAt(p, latest))
}

func (s *scene) idempotentProducer() func(epoch int16, sequence int32, texts ...string) produced {
	var id *kmsg.InitProducerIDResponse
	waitFor("a producer id", func() bool {
		id = ask[*kmsg.InitProducerIDResponse](s.leader, kmsg.NewPtrInitProducerIDRequest())
		return id.ErrorCode == 0
	})
	s.see("the epoch of a new producer", id.ProducerEpoch)
	return func(epoch int16, sequence int32, texts ...string) produced {
		batch := newBatch(values(texts...)...)
		batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = id.ProducerID, epoch, sequence
		return s.produce(batch)
	}
}
