// The requests of a group's members, and of those who manage the group.

package main

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member has a connection of its own, so that its requests can wait for those of others. A changed copy shares it.
type member struct {
	connection
	group      string // and its topic
	id         string
	instance   *string
	generation int32
	kind       string
	protocols  []string
	protocol   string // the one that the group has chosen
	sessionMs  int32
}

// coordinator asks for that of the scene's group, or with kind 1 for that of its transactions.
func (s *scene) coordinator(kind int8) kmsg.FindCoordinatorResponseCoordinator {
	request := &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name, CoordinatorKeys: []string{s.name}, CoordinatorType: kind}
	found := ask[*kmsg.FindCoordinatorResponse](s.seed, request)
	if found.Version >= 4 {
		return found.Coordinators[0]
	}
	return kmsg.FindCoordinatorResponseCoordinator{ErrorCode: found.ErrorCode, Host: found.Host, Port: found.Port}
}

// newMember has not joined yet. The coordinator has loaded its group.
func (s *scene) newMember() *member {
	var found kmsg.FindCoordinatorResponseCoordinator
	waitFor("a coordinator", func() bool {
		found = s.coordinator(0)
		return found.ErrorCode == 0
	})
	m := &member{connection: s.connect(found.Host, found.Port), group: s.name, generation: -1}
	m.kind, m.protocols, m.sessionMs = "consumer", []string{"range"}, 120_000
	waitFor("the groups", func() bool { return m.offsets(nil).ErrorCode == 0 })
	return m
}

// stableMember is alone in its group, and has its assignment.
func (s *scene) stableMember(instance *string) *member {
	m := s.newMember()
	m.instance = instance
	s.see("join", m.join()())
	s.see("sync", m.sync(m)())
	return m
}

func (m *member) joinRequest() *kmsg.JoinGroupRequest {
	request := &kmsg.JoinGroupRequest{Group: m.group, MemberID: m.id, InstanceID: m.instance, ProtocolType: m.kind}
	request.SessionTimeoutMillis, request.RebalanceTimeoutMillis = m.sessionMs, 120_000
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{m.group}}
	for _, name := range m.protocols {
		request.Protocols = append(request.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: subscription.AppendTo(nil)})
	}
	return request
}

// join gets an id first if it needs one, and returns the function that waits for the outcome.
func (m *member) join() func() string {
	if m.id == "" && m.instance == nil {
		first := ask[*kmsg.JoinGroupResponse](m.connection, m.joinRequest())
		if first.ErrorCode != kerr.MemberIDRequired.Code {
			return func() string { return fmt.Sprint(code(first.ErrorCode), " without an id") }
		}
		m.id = first.MemberID
	}
	response := start[*kmsg.JoinGroupResponse](m.connection, m.joinRequest())
	return func() string {
		joined := response()
		if joined.ErrorCode != 0 {
			return code(joined.ErrorCode).String()
		}
		m.id, m.generation, m.protocol = joined.MemberID, joined.Generation, *joined.Protocol
		return fmt.Sprintf("generation %d, %s %s, leads %t, sees %d, skips %t",
			m.generation, text(joined.ProtocolType), *joined.Protocol, joined.LeaderID == m.id, len(joined.Members), joined.SkipAssignment)
	}
}

// sync assigns each of these members its place among them.
func (m *member) sync(members ...*member) func() string {
	request := &kmsg.SyncGroupRequest{Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}
	request.ProtocolType, request.Protocol = &m.kind, &m.protocol
	for i, each := range members {
		assignment := kmsg.SyncGroupRequestGroupAssignment{MemberID: each.id, MemberAssignment: fmt.Append(nil, i)}
		request.GroupAssignment = append(request.GroupAssignment, assignment)
	}
	response := start[*kmsg.SyncGroupResponse](m.connection, request)
	return func() string {
		synced := response()
		return fmt.Sprintf("%s '%s'", code(synced.ErrorCode), synced.MemberAssignment)
	}
}

func (m *member) heartbeat() code {
	request := &kmsg.HeartbeatRequest{Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}
	return code(ask[*kmsg.HeartbeatResponse](m.connection, request).ErrorCode)
}

// leave returns the error of the request, or else that of the member.
func (m *member) leave() code {
	request := &kmsg.LeaveGroupRequest{Group: m.group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id, InstanceID: m.instance}}}
	left := ask[*kmsg.LeaveGroupResponse](m.connection, request)
	if left.ErrorCode != 0 {
		return code(left.ErrorCode)
	}
	return code(left.Members[0].ErrorCode)
}

func (m *member) commitTo(p partition, offset int64, metadata *string) code {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.Generation, request.MemberID, request.InstanceID = m.group, m.generation, m.id, m.instance
	partitions := []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.index, Offset: offset, LeaderEpoch: -1, Metadata: metadata}}
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: p.topic, Partitions: partitions}}
	return code(ask[*kmsg.OffsetCommitResponse](m.connection, request).Topics[0].Partitions[0].ErrorCode)
}

func (m *member) commit(offset int64) code { return m.commitTo(partition{m.group, 0}, offset, nil) }

// offsets returns the response in the shape of the versions that have one group.
func (m *member) offsets(topics []kmsg.OffsetFetchRequestTopic) *kmsg.OffsetFetchResponse {
	asked := kmsg.OffsetFetchRequestGroup{Group: m.group, MemberEpoch: -1}
	for _, topic := range topics {
		asked.Topics = append(asked.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: topic.Topic, Partitions: topic.Partitions})
	}
	request := &kmsg.OffsetFetchRequest{Group: m.group, Topics: topics, Groups: []kmsg.OffsetFetchRequestGroup{asked}}
	response := ask[*kmsg.OffsetFetchResponse](m.connection, request)
	for _, group := range response.Groups {
		response.ErrorCode = group.ErrorCode
		for _, topic := range group.Topics {
			converted := kmsg.OffsetFetchResponseTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				converted.Partitions = append(converted.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
			}
			response.Topics = append(response.Topics, converted)
		}
	}
	return response
}

// committed asks for all offsets of the group if it gets no partition.
func (m *member) committed(partitions ...partition) (texts []string) {
	var topics []kmsg.OffsetFetchRequestTopic
	for _, p := range partitions {
		topics = append(topics, kmsg.OffsetFetchRequestTopic{Topic: p.topic, Partitions: []int32{p.index}})
	}
	for _, topic := range m.offsets(topics).Topics {
		for _, p := range topic.Partitions {
			metadata := "null"
			if p.Metadata != nil {
				metadata = bytesText([]byte(*p.Metadata))
			}
			texts = append(texts, fmt.Sprintf("%d: %s %d %s", p.Partition, code(p.ErrorCode), p.Offset, metadata))
		}
	}
	slices.Sort(texts)
	return texts
}

func (m *member) described() kmsg.DescribeGroupsResponseGroup {
	return ask[*kmsg.DescribeGroupsResponse](m.connection, &kmsg.DescribeGroupsRequest{Groups: []string{m.group}}).Groups[0]
}

func (m *member) describe() string {
	group := m.described()
	var members []string
	for _, each := range group.Members {
		members = append(members, fmt.Sprintf("%s '%s' %d", each.ClientID, each.MemberAssignment, len(each.ProtocolMetadata)))
	}
	slices.Sort(members)
	return fmt.Sprintf("%s %s '%s' '%s' %v", code(group.ErrorCode), group.State, group.ProtocolType, group.Protocol, members)
}

func (m *member) waitForState(state string) {
	waitFor(state, func() bool { return m.described().State == state })
}

// listed returns the protocol type, the state and the type with which the group is listed.
func (m *member) listed() []string { return m.listedBy(kmsg.ListGroupsRequest{}) }

func (m *member) listedBy(filters kmsg.ListGroupsRequest) (kinds []string) {
	for _, group := range ask[*kmsg.ListGroupsResponse](m.connection, &filters).Groups {
		if group.Group == m.group {
			kinds = append(kinds, "'"+group.ProtocolType+"'", group.GroupState, group.GroupType)
		}
	}
	return kinds
}

func (m *member) deleteGroup() code {
	return code(ask[*kmsg.DeleteGroupsResponse](m.connection, &kmsg.DeleteGroupsRequest{Groups: []string{m.group}}).Groups[0].ErrorCode)
}

// deleteOffset returns the error of the request, or else that of the partition.
func (m *member) deleteOffset(p partition) code {
	topic := kmsg.OffsetDeleteRequestTopic{Topic: p.topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: p.index}}}
	deleted := ask[*kmsg.OffsetDeleteResponse](m.connection, &kmsg.OffsetDeleteRequest{Group: m.group, Topics: []kmsg.OffsetDeleteRequestTopic{topic}})
	if deleted.ErrorCode != 0 {
		return code(deleted.ErrorCode)
	}
	return code(deleted.Topics[0].Partitions[0].ErrorCode)
}
