// The transactional producers of franz-go and sarama. ../../transactors.py describes the command line.

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type calls map[string]func(argument string) error

func runTransactor(arguments []string) {
	to := target{brokers: strings.Split(arguments[1], ","), tls: trusting(arguments[2]), topic: arguments[3], token: os.Getenv("KAFKA_TOKEN")}
	producer := map[string]func() calls{"franz-go": franzGo(to).transactor, "sarama": saramaClient(to).transactor}[arguments[0]]()
	producer["queue"] = producer["send"]
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		name, argument, _ := strings.Cut(input.Text(), " ")
		if err := producer[name](argument); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}

func (c franzGo) transactor() calls {
	ctx := context.Background()
	producer := c.connect(kgo.TransactionalID(c.topic), kgo.DefaultProduceTopic(c.topic))
	return calls{
		"begin": func(string) error { return producer.BeginTransaction() },
		"send": func(value string) error {
			return producer.ProduceSync(ctx, kgo.KeyStringRecord(value, value)).FirstErr()
		},
		"offset": func(offset string) error { return c.sendOffset(ctx, producer, must(strconv.ParseInt(offset, 10, 64))) },
		"commit": func(string) error { return producer.EndTransaction(ctx, kgo.TryCommit) },
		"abort":  func(string) error { return producer.EndTransaction(ctx, kgo.TryAbort) },
	}
}

// By itself, the client sends only the offsets of records that it has consumed.
func (c franzGo) sendOffset(ctx context.Context, producer *kgo.Client, offset int64) error {
	id, epoch, err := producer.ProducerID(ctx)
	if err != nil {
		return err
	}
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: c.topic, ProducerID: id, ProducerEpoch: epoch, Group: c.topic}
	added, err := add.RequestWith(ctx, producer)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(added.ErrorCode); err != nil {
		return err
	}
	commit := kmsg.TxnOffsetCommitRequest{TransactionalID: c.topic, ProducerID: id, ProducerEpoch: epoch, Group: c.topic, Generation: -1}
	partitions := []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: c.topic, Partitions: partitions}}
	committed, err := commit.RequestWith(ctx, producer)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode)
}

func (c saramaClient) transactor() calls {
	config := c.idempotentConfig()
	config.Producer.Transaction.ID = c.topic
	producer := must(sarama.NewSyncProducer(c.brokers, config))
	return calls{
		"begin": func(string) error { return producer.BeginTxn() },
		"send": func(value string) error {
			text := sarama.StringEncoder(value)
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: c.topic, Key: text, Value: text})
			return err
		},
		"offset": func(offset string) error {
			offsets := map[string][]*sarama.PartitionOffsetMetadata{c.topic: {{Offset: must(strconv.ParseInt(offset, 10, 64))}}}
			return producer.AddOffsetsToTxn(offsets, c.topic)
		},
		"commit": func(string) error { return producer.CommitTxn() },
		"abort":  func(string) error { return producer.AbortTxn() },
	}
}
