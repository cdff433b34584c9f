// Batches, and the requests that write and read them.

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	latest, earliest = -1, -2
	allReplicas      = -1
	// Where a batch's length and checksum are. Each covers what follows it.
	lengthAt, checksumAt = 8, 17
)

// The timestamp of records, on both systems.
var anHourAgo = time.Now().Add(-time.Hour).UnixMilli()

func values(texts ...string) (records []kmsg.Record) {
	for _, text := range texts {
		records = append(records, kmsg.Record{Value: []byte(text)})
	}
	return records
}

func newBatch(records ...kmsg.Record) kmsg.RecordBatch {
	count := int32(len(records))
	batch := kmsg.RecordBatch{Magic: 2, PartitionLeaderEpoch: -1, LastOffsetDelta: count - 1, NumRecords: count}
	batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = -1, -1, -1
	batch.FirstTimestamp, batch.MaxTimestamp = anHourAgo, anHourAgo
	for i, record := range records {
		record.OffsetDelta = int32(i)
		record.Length = int32(len(record.AppendTo(nil)) - 1) // without the byte of the length 0
		batch.Records = record.AppendTo(batch.Records)
		batch.MaxTimestamp = max(batch.MaxTimestamp, anHourAgo+record.TimestampDelta64)
	}
	return batch
}

func compressed(batch kmsg.RecordBatch, codec kgo.CompressionCodec) kmsg.RecordBatch {
	records, kind := must(kgo.DefaultCompressor(codec)).Compress(new(bytes.Buffer), batch.Records)
	batch.Records, batch.Attributes = records, int16(kind)
	return batch
}

func encode(batch kmsg.RecordBatch) []byte {
	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthAt:], uint32(len(encoded)-lengthAt-4))
	binary.BigEndian.PutUint32(encoded[checksumAt:], crc32.Checksum(encoded[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return encoded
}

func produceRequest(p partition, acks int16, records []byte) *kmsg.ProduceRequest {
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: p.index, Records: records}}
	topics := []kmsg.ProduceRequestTopic{{Topic: p.topic, Partitions: partitions}}
	return &kmsg.ProduceRequest{Acks: acks, TimeoutMillis: 30_000, Topics: topics}
}

type produced struct {
	error  code
	offset int64
}

func (p produced) String() string {
	if p.error != 0 {
		return p.error.String()
	}
	return fmt.Sprint("offset ", p.offset)
}

func (s *scene) produceBytes(p partition, acks int16, records []byte) produced {
	answer := ask[*kmsg.ProduceResponse](s.leader, produceRequest(p, acks, records)).Topics[0].Partitions[0]
	return produced{code(answer.ErrorCode), answer.BaseOffset}
}

func (s *scene) produce(batch kmsg.RecordBatch) produced {
	return s.produceBytes(s.first(), allReplicas, encode(batch))
}

// write stores one batch, and fails if that is refused.
func (s *scene) write(texts ...string) {
	if outcome := s.produce(newBatch(values(texts...)...)); outcome.error != 0 {
		panic(outcome)
	}
}

// fetchRequest has the name of the topic for older versions, and its id for version 13 and later.
func (s *scene) fetchRequest(p partition, offset int64) *kmsg.FetchRequest {
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = p.index, offset, 1<<20
	request := kmsg.NewPtrFetchRequest()
	request.ReplicaID = -1
	id := s.metadata(s.seed, p.topic).Topics[0].TopicID
	request.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	return request
}

// fetch returns what a consumer would get, as text.
func (s *scene) fetch(request *kmsg.FetchRequest) string {
	return fetched(request, ask[*kmsg.FetchResponse](s.leader, request))
}

func (s *scene) read(offset int64) string { return s.fetch(s.fetchRequest(s.first(), offset)) }

func fetched(request *kmsg.FetchRequest, response *kmsg.FetchResponse) string {
	if response.ErrorCode != 0 {
		return code(response.ErrorCode).String()
	}
	answer := &response.Topics[0].Partitions[0]
	if answer.ErrorCode != 0 {
		return code(answer.ErrorCode).String()
	}
	options := kgo.ProcessFetchPartitionOpts{Offset: request.Topics[0].Partitions[0].FetchOffset}
	got, _ := kgo.ProcessFetchPartition(options, answer, kgo.DefaultDecompressor(), nil)
	must(0, got.Err)
	var texts []string
	for _, record := range got.Records {
		texts = append(texts, recordText(record))
	}
	return fmt.Sprintf("[%s] of %d..%d, stable %d", strings.Join(texts, ", "), got.LogStartOffset, got.HighWatermark, got.LastStableOffset)
}

func recordText(record *kgo.Record) string {
	text := fmt.Sprintf("%d:%s=%s", record.Offset, bytesText(record.Key), bytesText(record.Value))
	for _, header := range record.Headers {
		text += fmt.Sprintf(" %s=%s", header.Key, bytesText(header.Value))
	}
	if delta := record.Timestamp.UnixMilli() - anHourAgo; delta != 0 {
		text += fmt.Sprintf(" %+d ms", delta)
	}
	return text
}

func bytesText(value []byte) string {
	switch {
	case value == nil:
		return "null"
	case len(value) > 20:
		return fmt.Sprintf("(%d bytes, CRC %x)", len(value), crc32.ChecksumIEEE(value))
	}
	return fmt.Sprintf("'%s'", value)
}

func (s *scene) listOffset(p partition, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition, asked.Timestamp = p.index, timestamp
	topics := []kmsg.ListOffsetsRequestTopic{{Topic: p.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	return ask[*kmsg.ListOffsetsResponse](s.leader, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: topics}).Topics[0].Partitions[0]
}

func (s *scene) offsetAt(p partition, timestamp int64) produced {
	answer := s.listOffset(p, timestamp)
	return produced{code(answer.ErrorCode), answer.Offset}
}
