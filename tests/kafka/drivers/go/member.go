// A member of a group with franz-go. ../../group_members.py describes the command line and the output.

package main

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

func runMember(arguments []string) {
	name, bootstrap, group := arguments[0], arguments[1], arguments[2]
	protocol, assignor, subscription, instance := arguments[3], arguments[4], arguments[5], arguments[6]
	showAll := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			for topic, partitions := range topics {
				for _, partition := range partitions {
					fmt.Println(name, event, topic, partition, "")
				}
			}
		}
	}
	// It replaces the client's own commit.
	revoke := func(ctx context.Context, client *kgo.Client, topics map[string][]int32) {
		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			log.Print(err)
		}
		showAll("revoked")(ctx, client, topics)
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(subscription), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(showAll("assigned")), kgo.OnPartitionsRevoked(revoke), kgo.OnPartitionsLost(showAll("revoked")),
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if assignor == "range" {
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	if strings.HasPrefix(subscription, "^") {
		options = append(options, kgo.ConsumeRegex())
	}
	if instance != "" {
		options = append(options, kgo.InstanceID(instance))
	}
	stopped, release := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer release()
	consumer := must(kgo.NewClient(options...))
	defer consumer.Close()
	for stopped.Err() == nil {
		fetches := consumer.PollFetches(stopped)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Println(name, "read", record.Topic, record.Partition, string(record.Value))
		})
		consumer.AllowRebalance()
	}
}
