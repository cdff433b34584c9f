// Scenarios that change topics: their settings, their partitions and their first offset.

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	set, unset      = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete
	add, take       = kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
	toHighWatermark = -1
)

var topicScenarios = []scenario{
	{"settings-of-tools", func(s *scene) {
		for i, settings := range []string{
			"cleanup.policy=compact min.compaction.lag.ms=90000000",
			"cleanup.policy=compact,delete retention.ms=172800000",
			"cleanup.policy=compact,delete retention.ms=-1",
			"retention.ms=-1 segment.bytes=52428800",
			"retention.ms=1000",
			"compression.type=zstd",
			"cleanup.policy=delete retention.bytes=-1 min.insync.replicas=1 max.message.bytes=9000000",
			"message.timestamp.type=LogAppendTime",
			"retention.ms=soon",
		} {
			topic := newTopic(fmt.Sprint(s.name, "-", i))
			for _, setting := range strings.Fields(settings) {
				name, value, _ := strings.Cut(setting, "=")
				topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
			}
			if refused := s.create(topic); refused != 0 {
				s.see(settings, refused)
				continue
			}
			waitFor("the topic", func() bool { return s.metadata(s.seed, topic.Topic).Topics[0].ErrorCode == 0 })
			s.see(settings, s.settings(topic.Topic))
		}
	}},
	{"changing-settings", func(s *scene) {
		checked := change(s.name, "segment.ms", set, "5000000")
		checked.ValidateOnly = true
		s.see("only checked", s.alter(checked))
		s.see("set", s.alter(change(s.name, "retention.ms", set, "7200000")))
		s.see("again", s.alter(change(s.name, "retention.ms", set, "7200000")))
		s.see("append", s.alter(change(s.name, "cleanup.policy", add, "compact")))
		s.awaitSettings("retention.ms=7200000", "compact")
		s.see("subtract", s.alter(change(s.name, "cleanup.policy", take, "compact")))
		s.see("delete", s.alter(change(s.name, "retention.ms", unset, "")))
		s.see("delete an unknown setting", s.alter(change(s.name, "colour", unset, "")))
		s.see("an unknown setting", s.alter(change(s.name, "colour", set, "red")))
		s.see("append to a number", s.alter(change(s.name, "retention.ms", add, "1")))
		s.see("an unknown topic", s.alter(change(s.unknownTopic().topic, "retention.ms", set, "7200000")))

		resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: s.name}
		resource.Configs = []kmsg.AlterConfigsRequestResourceConfig{{Name: "flush.ms", Value: new("7")}}
		replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}}
		s.see("replace all", code(ask[*kmsg.AlterConfigsResponse](s.seed, replace).Resources[0].ErrorCode))
		s.awaitSettings("flush.ms=7")
		s.see("in the end", s.settings(s.name))
		s.see("compact afterwards", s.alter(change(s.name, "cleanup.policy", set, "compact")))
	}},
	{"adding-partitions", func(s *scene) {
		grow := func(topic string, count int32) code {
			topics := []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}
			request := &kmsg.CreatePartitionsRequest{Topics: topics, TimeoutMillis: 30_000}
			return code(ask[*kmsg.CreatePartitionsResponse](s.seed, request).Topics[0].ErrorCode)
		}
		s.see("fewer", grow(s.name, 1))
		s.see("as many", grow(s.name, 2))
		s.see("more", grow(s.name, 3))
		s.see("an unknown topic", grow(s.unknownTopic().topic, 3))
	}},
	{"reassignments", func(s *scene) {
		reassign := func(p partition, replicas []int32) code {
			request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
			partitions := []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: p.index, Replicas: replicas}}
			request.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: p.topic, Partitions: partitions}}
			return code(ask[*kmsg.AlterPartitionAssignmentsResponse](s.seed, request).Topics[0].Partitions[0].ErrorCode)
		}
		replicas := s.metadata(s.seed, s.name).Topics[0].Partitions[0].Replicas
		s.see("the same replicas", reassign(s.first(), replicas))
		s.see("cancel", reassign(s.first(), nil))
		s.see("no replicas", reassign(s.first(), []int32{}))
		s.see("a broker twice", reassign(s.first(), []int32{replicas[0], replicas[0]}))
		s.see("an unknown broker", reassign(s.first(), []int32{77}))
		s.see("an unknown partition", reassign(s.unknownPartition(), replicas))
		s.see("an unknown topic", reassign(s.unknownTopic(), replicas))
		listed := ask[*kmsg.ListPartitionReassignmentsResponse](s.seed, kmsg.NewPtrListPartitionReassignmentsRequest())
		s.see("list", code(listed.ErrorCode), len(listed.Topics))
	}},
	{"deleting-records", func(s *scene) {
		s.write("a", "b", "c")
		s.write("d")
		s.see("inside a batch", s.deleteRecords(s.first(), 2))
		s.see("earliest", s.offsetAt(s.first(), earliest))
		s.see("by time", s.offsetAt(s.first(), anHourAgo))
		s.see("fetch a deleted record", s.read(1))
		s.see("fetch the rest", s.read(2))
		s.see("a lower offset", s.deleteRecords(s.first(), 1))
		s.see("beyond the end", s.deleteRecords(s.first(), 9))
		s.see("a negative offset", s.deleteRecords(s.first(), -5))
		s.see("an unknown partition", s.deleteRecords(s.unknownPartition(), 0))
		s.see("an unknown topic", s.deleteRecords(s.unknownTopic(), 0))
		s.see("all", s.deleteRecords(s.first(), toHighWatermark))
		s.see("offsets", s.offsetAt(s.first(), earliest), s.offsetAt(s.first(), latest))

		table := newTopic(s.name + "-table")
		table.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}}
		s.create(table)
		waitFor("the table", func() bool { return s.listOffset(partition{table.Topic, 0}, latest).ErrorCode == 0 })
		s.see("a compacted topic", s.deleteRecords(partition{table.Topic, 0}, 0))
	}},
	{"searching-copied-history", func(s *scene) {
		for _, deltas := range [][]int64{{1000, 3000}, {2000}, {5000, 4000}} {
			var records []kmsg.Record
			for _, delta := range deltas {
				records = append(records, kmsg.Record{Value: []byte("a"), TimestampDelta64: delta})
			}
			s.produce(newBatch(records...))
		}
		for _, delta := range []int64{0, 1000, 2000, 3001, 4000, 5001} {
			found := s.listOffset(s.first(), anHourAgo+delta)
			s.see(fmt.Sprint("at ", delta), code(found.ErrorCode), found.Offset, max(found.Timestamp-anHourAgo, -1))
		}
	}},
}

func change(topic, name string, operation kmsg.IncrementalAlterConfigOp, value string) *kmsg.IncrementalAlterConfigsRequest {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	resource.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: operation, Value: &value}}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
}

func (s *scene) alter(request *kmsg.IncrementalAlterConfigsRequest) code {
	return code(ask[*kmsg.IncrementalAlterConfigsResponse](s.seed, request).Resources[0].ErrorCode)
}

// settings returns the topic's own.
func (s *scene) settings(topic string) string {
	resources := []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	response := ask[*kmsg.DescribeConfigsResponse](s.seed, &kmsg.DescribeConfigsRequest{Resources: resources})
	var own []string
	for _, config := range response.Resources[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own = append(own, config.Name+"="+*config.Value)
		}
	}
	slices.Sort(own)
	return fmt.Sprint(own)
}

// awaitSettings waits until the topic's settings have these words. Kafka shows a change only a little after its response.
func (s *scene) awaitSettings(words ...string) {
	for _, word := range words {
		waitFor(word, func() bool { return strings.Contains(s.settings(s.name), word) })
	}
}

// deleteRecords returns the low watermark.
func (s *scene) deleteRecords(p partition, below int64) produced {
	partitions := []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.index, Offset: below}}
	topics := []kmsg.DeleteRecordsRequestTopic{{Topic: p.topic, Partitions: partitions}}
	answer := ask[*kmsg.DeleteRecordsResponse](s.leader, &kmsg.DeleteRecordsRequest{Topics: topics, TimeoutMillis: 30_000}).Topics[0].Partitions[0]
	return produced{code(answer.ErrorCode), answer.LowWatermark}
}
