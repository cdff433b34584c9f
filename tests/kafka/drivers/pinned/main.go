// sarama 1.45 sends the requests of the Kafka release in Config.Version, whatever the broker advertises. This program tries each
// release from 2.1 on, and prints those that work. Its arguments are BOOTSTRAP and CA.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

const (
	records = 20
	// So many releases are tried at once.
	parallel = 10
)

// A trial has a topic and a group of its name.
type trial struct {
	name    string
	brokers []string
	config  *sarama.Config
}

func main() {
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[2])))
	var trials sync.WaitGroup
	slots := make(chan bool, parallel)
	for _, version := range sarama.SupportedVersions {
		if !version.IsAtLeast(sarama.V2_1_0_0) {
			continue
		}
		slots <- true
		trials.Go(func() {
			trial{"pinned-" + version.String(), strings.Split(os.Args[1], ","), newConfig(version, trusted)}.run()
			fmt.Println(version)
			<-slots
		})
	}
	trials.Wait()
}

func newConfig(version sarama.KafkaVersion, trusted *tls.Config) *sarama.Config {
	config := sarama.NewConfig()
	config.Version = version
	config.Net.TLS.Enable, config.Net.TLS.Config = true, trusted
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent, config.Producer.RequiredAcks = true, sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	// On a busy machine, new shards need longer to open than the default retries last.
	config.Metadata.Retry.Max, config.Producer.Retry.Max, config.Consumer.Group.Rebalance.Retry.Max = 100, 100, 100
	config.Consumer.Group.Session.Timeout = time.Minute
	return config
}

func (t trial) run() {
	defer func() {
		if reason := recover(); reason != nil {
			log.Panicf("%s: %v", t.name, reason)
		}
	}()
	admin := must(sarama.NewClusterAdmin(t.brokers, t.config))
	check(admin.CreateTopic(t.name, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
	// The second member has to begin at the commit of the first.
	for _, first := range []int{0, records} {
		t.produce(first)
		t.consume(first)
	}
	t.inspect(admin)
	check(admin.DeleteConsumerGroup(t.name))
	check(admin.DeleteTopic(t.name))
	check(admin.Close())
}

func (t trial) produce(first int) {
	producer := must(sarama.NewSyncProducer(t.brokers, t.config))
	for number := first; number < first+records; number++ {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: t.name, Value: sarama.StringEncoder(fmt.Sprint(number))})
		check(err)
	}
	check(producer.Close())
}

func (t trial) consume(first int) {
	group := must(sarama.NewConsumerGroup(t.brokers, t.name, t.config))
	for m := (&member{first, first + records}); m.next < m.end; {
		check(group.Consume(context.Background(), []string{t.name}, m))
	}
	check(group.Close())
}

func (t trial) inspect(admin sarama.ClusterAdmin) {
	expect("the listed group", must(admin.ListConsumerGroups())[t.name], "consumer")
	expect("its state", must(admin.DescribeConsumerGroups([]string{t.name}))[0].State, "Empty")
	expect("its topics", len(must(admin.ListConsumerGroupOffsets(t.name, nil)).Blocks), 1)
	policy := sarama.ConfigResource{Type: sarama.TopicResource, Name: t.name, ConfigNames: []string{"cleanup.policy"}}
	expect("the policy", must(admin.DescribeConfig(policy))[0].Value, "delete")
	if t.config.Version.IsAtLeast(sarama.V2_6_0_0) {
		entity := []sarama.QuotaEntityComponent{{EntityType: sarama.QuotaEntityUser, Name: "ann"}}
		err := admin.AlterClientQuotas(entity, sarama.ClientQuotasOp{Key: "producer_byte_rate", Value: 1}, false)
		expect("a quota", fmt.Sprint(err), "Felix does not serve this request")
	}
}

// A member expects these numbers in order, and then ends its session.
type member struct{ next, end int }

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		expect("a record of "+record.Topic, string(record.Value), fmt.Sprint(m.next))
		session.MarkMessage(record, "")
		m.next++
		if m.next == m.end {
			break
		}
	}
	return nil
}

func expect[T comparable](what string, got, wanted T) {
	if got != wanted {
		panic(fmt.Sprintf("%s is %v, and not %v", what, got, wanted))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
