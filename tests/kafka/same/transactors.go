// The requests of a transactional producer, and what consumers and admin clients see of it.
//
// The markers of a transaction take other offsets in Felix than in Kafka. So these answers have values, and no offsets of records.

package main

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	commit, abort                  = true, false
	readUncommitted, readCommitted = 0, 1
	transactionalBatch             = 0x10
)

// A transactor writes to its scene's first partition. A changed copy shares its connection to the coordinator.
type transactor struct {
	connection
	scene     *scene
	name      string
	timeoutMs int32
	id        int64
	epoch     int16
	sequence  int32
}

// newTransactor has no producer id yet. Its transactional id is the scene's name with this suffix.
func (s *scene) newTransactor(suffix string) *transactor {
	var found kmsg.FindCoordinatorResponseCoordinator
	waitFor("a coordinator", func() bool {
		found = s.coordinator(1)
		return found.ErrorCode == 0
	})
	return &transactor{connection: s.connect(found.Host, found.Port), scene: s, name: s.name + suffix, timeoutMs: 600_000, id: -1, epoch: -1}
}

func (s *scene) readyTransactor(suffix string) *transactor {
	t := s.newTransactor(suffix)
	succeed(t.init())
	return t
}

func succeed(c code) { must(0, kerr.ErrorForCode(int16(c))) }

// settled repeats a request while the coordinator is not ready for it.
func settled(request func() int16) (last code) {
	passing := []error{kerr.ConcurrentTransactions, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.NotCoordinator}
	waitFor("a final answer", func() bool {
		last = code(request())
		return !slices.Contains(passing, kerr.ErrorForCode(int16(last)))
	})
	return last
}

// init sends the producer id and the epoch that it has, as a client does that recovers from an error.
func (t *transactor) init() code {
	return settled(func() int16 {
		request := &kmsg.InitProducerIDRequest{TransactionalID: &t.name, TransactionTimeoutMillis: t.timeoutMs, ProducerID: t.id, ProducerEpoch: t.epoch}
		response := ask[*kmsg.InitProducerIDResponse](t.connection, request)
		if response.ErrorCode == 0 {
			t.id, t.epoch, t.sequence = response.ProducerID, response.ProducerEpoch, 0
		}
		return response.ErrorCode
	})
}

// add returns an error for each of these partitions of the scene's topic.
func (t *transactor) add(indexes ...int32) []code {
	request := &kmsg.AddPartitionsToTxnRequest{TransactionalID: t.name, ProducerID: t.id, ProducerEpoch: t.epoch}
	request.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.scene.name, Partitions: indexes}}
	codes := make([]code, len(indexes))
	settled(func() int16 {
		for _, p := range ask[*kmsg.AddPartitionsToTxnResponse](t.connection, request).Topics[0].Partitions {
			codes[slices.Index(indexes, p.Partition)] = code(p.ErrorCode)
		}
		return int16(codes[0])
	})
	return codes
}

func (t *transactor) batch(text string) kmsg.RecordBatch {
	batch := one(text)
	batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = t.id, t.epoch, t.sequence
	return batch
}

func (t *transactor) produce(text string) code {
	batch := t.batch(text)
	batch.Attributes = transactionalBatch
	request := produceRequest(t.scene.first(), allReplicas, encode(batch))
	request.TransactionID = &t.name
	answer := ask[*kmsg.ProduceResponse](t.scene.leader, request).Topics[0].Partitions[0]
	// After an abort, Felix asks for one retry.
	if answer.ErrorCode == kerr.RequestTimedOut.Code {
		answer = ask[*kmsg.ProduceResponse](t.scene.leader, request).Topics[0].Partitions[0]
	}
	if answer.ErrorCode == 0 {
		t.sequence++
	}
	return code(answer.ErrorCode)
}

// write adds the partition and a record to the transaction, and fails if that is refused.
func (t *transactor) write(text string) {
	succeed(t.add(0)[0])
	succeed(t.produce(text))
}

func (t *transactor) end(commits bool) code {
	request := &kmsg.EndTxnRequest{TransactionalID: t.name, ProducerID: t.id, ProducerEpoch: t.epoch, Commit: commits}
	return settled(func() int16 { return ask[*kmsg.EndTxnResponse](t.connection, request).ErrorCode })
}

// finish ends the transaction, and waits until its partitions know that.
func (t *transactor) finish(commits bool) {
	succeed(t.end(commits))
	t.waitForEnd()
}

func (t *transactor) waitForEnd() {
	waitFor("the end of the transaction", func() bool {
		state := t.described().State
		return state == "CompleteCommit" || state == "CompleteAbort"
	})
}

func (t *transactor) addGroup() code {
	request := &kmsg.AddOffsetsToTxnRequest{TransactionalID: t.name, ProducerID: t.id, ProducerEpoch: t.epoch, Group: t.scene.name}
	return settled(func() int16 { return ask[*kmsg.AddOffsetsToTxnResponse](t.connection, request).ErrorCode })
}

// commitOffset sends an offset of the first partition in the name of this member.
func (t *transactor) commitOffset(m *member, offset int64) code {
	request := &kmsg.TxnOffsetCommitRequest{TransactionalID: t.name, ProducerID: t.id, ProducerEpoch: t.epoch}
	request.Group, request.Generation, request.MemberID, request.InstanceID = m.group, m.generation, m.id, m.instance
	partitions := []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}
	request.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: m.group, Partitions: partitions}}
	return code(ask[*kmsg.TxnOffsetCommitResponse](t.connection, request).Topics[0].Partitions[0].ErrorCode)
}

// stableOffset asks for the group's offset in the first partition, as a consumer with read_committed does.
func (m *member) stableOffset() produced {
	topics := []kmsg.OffsetFetchRequestGroupTopic{{Topic: m.group, Partitions: []int32{0}}}
	request := &kmsg.OffsetFetchRequest{RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{{Group: m.group, MemberEpoch: -1, Topics: topics}}}
	answer := ask[*kmsg.OffsetFetchResponse](m.connection, request).Groups[0].Topics[0].Partitions[0]
	return produced{code(answer.ErrorCode), answer.Offset}
}

func (t *transactor) described() kmsg.DescribeTransactionsResponseTransactionState {
	request := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{t.name}}
	return ask[*kmsg.DescribeTransactionsResponse](t.connection, request).TransactionStates[0]
}

func (t *transactor) describe() string {
	found := t.described()
	if found.ErrorCode != 0 {
		return code(found.ErrorCode).String()
	}
	var partitions []int32
	for _, topic := range found.Topics {
		partitions = append(partitions, topic.Partitions...)
	}
	slices.Sort(partitions)
	return fmt.Sprintf("%s, own id %t, epoch %d, %d ms, %v", found.State, found.ProducerID == t.id, found.ProducerEpoch, found.TimeoutMillis, partitions)
}

// listed returns the state with which it is listed among the transactions in these states.
func (t *transactor) listed(states ...string) (found []string) {
	request := kmsg.NewPtrListTransactionsRequest()
	request.StateFilters = states
	for _, each := range ask[*kmsg.ListTransactionsResponse](t.connection, request).TransactionStates {
		if each.TransactionalID == t.name {
			found = append(found, each.TransactionState)
		}
	}
	return found
}

// isOpenInPartition asks the partition's leader.
func (t *transactor) isOpenInPartition() bool {
	request := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: t.scene.name, Partitions: []int32{0}}}}
	answer := ask[*kmsg.DescribeProducersResponse](t.scene.leader, request).Topics[0].Partitions[0]
	succeed(code(answer.ErrorCode))
	return slices.ContainsFunc(answer.ActiveProducers, func(p kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
		return p.ProducerID == t.id && p.CurrentTxnStartOffset >= 0
	})
}

func (s *scene) endOffset(isolation int8) int64 {
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Timestamp = latest
	request := &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation}
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: s.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	return ask[*kmsg.ListOffsetsResponse](s.leader, request).Topics[0].Partitions[0].Offset
}

// consume returns the values that a consumer gets, and says whether its position then has reached each of the two ends.
func (s *scene) consume(isolation int8) string {
	options := kgo.ProcessFetchPartitionOpts{}
	if isolation == readCommitted {
		options.IsolationLevel = kgo.ReadCommitted()
	}
	var texts []string
	for {
		request := s.fetchRequest(s.first(), options.Offset)
		request.IsolationLevel = isolation
		answer := &ask[*kmsg.FetchResponse](s.leader, request).Topics[0].Partitions[0]
		got, next := kgo.ProcessFetchPartition(options, answer, kgo.DefaultDecompressor(), nil)
		must(0, got.Err)
		for _, record := range got.Records {
			texts = append(texts, string(record.Value))
		}
		if next == options.Offset {
			return fmt.Sprintf("%v, at the stable offset %t, at the end %t", texts, next >= s.endOffset(readCommitted), next >= s.endOffset(readUncommitted))
		}
		options.Offset = next
	}
}

func (s *scene) seeConsumers(step string) {
	s.see(step+", read_committed", s.consume(readCommitted))
	s.see(step+", read_uncommitted", s.consume(readUncommitted))
}
