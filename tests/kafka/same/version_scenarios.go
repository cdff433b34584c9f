// Scenarios of what only the newer versions of requests have.

package main

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const highestTimestamp = -3

type topicID = [16]byte

var versionScenarios = []scenario{
	{"topic-ids", func(s *scene) {
		id := s.metadata(s.seed, s.name).Topics[0].TopicID
		describe := func() string {
			request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}}
			topic := ask[*kmsg.MetadataResponse](s.seed, request).Topics[0]
			return fmt.Sprintln(code(topic.ErrorCode), text(topic.Topic), topic.TopicID == id, len(topic.Partitions))
		}
		remove := func(topic kmsg.DeleteTopicsRequestTopic) string {
			request := &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{topic}, TimeoutMillis: 30_000}
			deleted := ask[*kmsg.DeleteTopicsResponse](s.seed, request).Topics[0]
			return fmt.Sprintln(code(deleted.ErrorCode), text(deleted.Topic), deleted.TopicID == id)
		}
		s.see("has one", id != topicID{})
		s.see("of an unknown topic", s.metadata(s.seed, s.unknownTopic().topic).Topics[0].TopicID)
		s.see("describe", describe())
		s.see("delete by neither", remove(kmsg.DeleteTopicsRequestTopic{}))
		s.see("delete by both", remove(kmsg.DeleteTopicsRequestTopic{Topic: &s.name, TopicID: id}))
		s.see("delete", remove(kmsg.DeleteTopicsRequestTopic{TopicID: id}))
		waitFor("the end of the topic", func() bool { return s.metadata(s.seed, s.name).Topics[0].ErrorCode != 0 })
		s.openTopic()
		s.see("the successor has another", s.metadata(s.seed, s.name).Topics[0].TopicID != id)
		s.see("describe the former", describe())
		s.see("delete the former", remove(kmsg.DeleteTopicsRequestTopic{TopicID: id}))
	}},
	{"created-topic", func(s *scene) {
		topic := newTopic(s.name + "-new")
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("7200000")}}
		for _, step := range []string{"only checked", "created", "again"} {
			request := kmsg.NewPtrCreateTopicsRequest()
			request.Topics, request.ValidateOnly = append(request.Topics, topic), step == "only checked"
			created := ask[*kmsg.CreateTopicsResponse](s.seed, request).Topics[0]
			s.see(step, code(created.ErrorCode), created.NumPartitions, created.ReplicationFactor)
			for _, config := range created.Configs {
				if config.Name == "retention.ms" || config.Name == "cleanup.policy" {
					s.see(step+", "+config.Name, text(config.Value), config.Source)
				}
			}
		}
	}},
	{"highest-timestamp", func(s *scene) {
		look := func(step string) {
			found := s.listOffset(s.first(), highestTimestamp)
			s.see(step, code(found.ErrorCode), found.Offset, max(found.Timestamp-anHourAgo, -1))
		}
		look("empty")
		for _, deltas := range [][]int64{{0, 30, 10}, {0, 20}, {0, 30}, {0, 40, 40}} {
			var records []kmsg.Record
			for _, delta := range deltas {
				records = append(records, kmsg.Record{Value: []byte("a"), TimestampDelta64: delta})
			}
			s.produce(newBatch(records...))
			look(fmt.Sprint("after ", deltas))
		}
		s.see("of a later version", s.offsetAt(s.first(), -4))
	}},
	{"listing-groups", func(s *scene) {
		m := s.stableMember(nil)
		for _, filter := range [][]string{{"Stable"}, {"empty", "STABLE"}, {"Empty"}, {"Classic"}, {"consumer"}} {
			s.see(fmt.Sprint("states ", filter), m.listedBy(kmsg.ListGroupsRequest{StatesFilter: filter}))
			s.see(fmt.Sprint("types ", filter), m.listedBy(kmsg.ListGroupsRequest{TypesFilter: filter}))
		}
	}},
	{"several-groups", func(s *scene) {
		m := s.newMember()
		m.commit(5)
		keys := &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{s.name, s.name + "-unknown"}}
		offsets := kmsg.NewPtrOffsetFetchRequest()
		for _, found := range ask[*kmsg.FindCoordinatorResponse](s.seed, keys).Coordinators {
			s.see("coordinators", found.Key, code(found.ErrorCode))
			offsets.Groups = append(offsets.Groups, kmsg.OffsetFetchRequestGroup{Group: found.Key, MemberEpoch: -1})
		}
		for _, group := range ask[*kmsg.OffsetFetchResponse](m.connection, offsets).Groups {
			s.see("offsets", group.Group, code(group.ErrorCode), len(group.Topics))
		}
	}},
	{"another-assignor", func(s *scene) {
		m := s.stableMember(nil)
		m.protocol = "sticky"
		s.see("sync again", m.sync()())
	}},
	{"former-producer-id", func(s *scene) {
		request := kmsg.NewPtrInitProducerIDRequest()
		former := ask[*kmsg.InitProducerIDResponse](s.leader, request)
		request.ProducerID, request.ProducerEpoch = former.ProducerID, former.ProducerEpoch
		next := ask[*kmsg.InitProducerIDResponse](s.leader, request)
		s.see("again", code(next.ErrorCode), next.ProducerID == former.ProducerID, next.ProducerEpoch)
	}},
	{"unserved-requests", func(s *scene) {
		s.see("quotas", code(ask[*kmsg.DescribeClientQuotasResponse](s.seed, kmsg.NewPtrDescribeClientQuotasRequest()).ErrorCode))
		s.see("the next request", code(s.metadata(s.seed, s.name).Topics[0].ErrorCode))
	}},
}
