// A transactional producer for tests/shared/kafka.rs.

package main

import (
	"context"
	"log"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Each of three restarts may fail a transaction when its broker hands over its shards, and when it takes them back.
const maxFailures = 6

// transact sends 0, 1, 2 and so on, each to all partitions in one transaction. It aborts the odd numbers, and prints the committed records.
func transact() {
	options := append(producerOptions(), kgo.TransactionalID("counter"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	client := connect(options...)
	failures := 0
	for number := 0; failures <= maxFailures; number++ {
		outcome := kgo.TryCommit
		if number%2 == 1 {
			outcome = kgo.TryAbort
		}
		if err := runTransaction(client, number, outcome); err != nil {
			log.Printf("transaction %d: %v", number, err)
			failures++
			// A new producer with the same id ends the open transaction.
			client.Close()
			client = connect(options...)
		}
	}
	log.Fatalf("%d transactions have failed", failures)
}

func runTransaction(client *kgo.Client, number int, outcome kgo.TransactionEndTry) error {
	var records []*kgo.Record
	for partition := range int32(*partitionsPerTransaction) {
		records = append(records, &kgo.Record{Partition: partition, Value: []byte(strconv.Itoa(number))})
	}
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
		return err
	}
	// So a restart nearly always meets an open transaction.
	time.Sleep(interval)
	if err := client.EndTransaction(context.Background(), outcome); err != nil {
		return err
	}
	if outcome == kgo.TryCommit {
		for _, record := range records {
			show(record)
		}
	}
	return nil
}
