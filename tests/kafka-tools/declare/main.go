// Keeps topics equal to a declaration in JSON, and prints each change. It stands in for Terraform's provider for Kafka: it has the same
// client library, counts replicas in Metadata, compares the topic's own settings, and replaces a topic that it cannot change.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/IBM/sarama"
)

type topic struct {
	Partitions int
	Factor     int
	Config     map[string]string
}

type change struct {
	name  string
	apply func() error
}

type cluster struct{ sarama.ClusterAdmin }

func main() {
	brokers := flag.String("brokers", "", "their addresses, with commas")
	ca := flag.String("ca", "", "the file with their CA")
	applies := flag.Bool("apply", false, "make the changes too")
	flag.Parse()
	var declared map[string]topic
	check(json.NewDecoder(os.Stdin).Decode(&declared))

	config := sarama.NewConfig()
	config.Version = sarama.V2_7_0_0
	config.Metadata.AllowAutoTopicCreation = false
	config.Net.TLS.Enable = true
	config.Net.TLS.Config = &tls.Config{RootCAs: x509.NewCertPool()}
	config.Net.TLS.Config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*ca)))
	c := cluster{must(sarama.NewClusterAdmin(strings.Split(*brokers, ","), config))}
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		for _, change := range c.plan(name, declared[name]) {
			outcome := change.name
			if *applies {
				if err := change.apply(); err != nil {
					log.Print(err)
					outcome += " failed"
				}
			}
			fmt.Println(name, outcome)
		}
	}
}

func (c cluster) plan(name string, wanted topic) (changes []change) {
	settings := map[string]*string{}
	for key, value := range wanted.Config {
		settings[key] = &value
	}
	detail := sarama.TopicDetail{NumPartitions: int32(wanted.Partitions), ReplicationFactor: int16(wanted.Factor), ConfigEntries: settings}
	create := change{"create", func() error { return c.CreateTopic(name, &detail, false) }}
	found := must(c.DescribeTopics([]string{name}))[0]
	if found.Err == sarama.ErrUnknownTopicOrPartition {
		return []change{create}
	} else if found.Err != sarama.ErrNoError {
		check(found.Err)
	}
	hasOtherFactor := slices.ContainsFunc(found.Partitions, func(p *sarama.PartitionMetadata) bool { return len(p.Replicas) != wanted.Factor })
	if len(found.Partitions) > wanted.Partitions || (hasOtherFactor && !c.canReassign()) {
		return []change{{"delete", func() error { return c.DeleteTopic(name) }}, create}
	}
	if !maps.Equal(c.ownSettings(name), wanted.Config) {
		changes = append(changes, change{"settings", func() error { return c.AlterConfig(sarama.TopicResource, name, settings, false) }})
	}
	if hasOtherFactor {
		changes = append(changes, change{"factor", func() error { return c.reassign(found, wanted.Factor) }})
	}
	if len(found.Partitions) < wanted.Partitions {
		changes = append(changes, change{"partitions", func() error { return c.CreatePartitions(name, detail.NumPartitions, nil, false) }})
	}
	return changes
}

func (c cluster) ownSettings(name string) map[string]string {
	own := map[string]string{}
	for _, entry := range must(c.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: name})) {
		if entry.Source == sarama.SourceTopic {
			own[entry.Name] = entry.Value
		}
	}
	return own
}

func (c cluster) canReassign() bool {
	served := map[int16]bool{}
	for _, api := range must(must(c.Controller()).ApiVersions(&sarama.ApiVersionsRequest{})).ApiKeys {
		served[api.ApiKey] = true
	}
	return served[45] && served[46]
}

// reassign keeps the first replicas of each partition, or adds other brokers.
func (c cluster) reassign(found *sarama.TopicMetadata, factor int) error {
	brokers, _, err := c.DescribeCluster()
	check(err)
	assignment := make([][]int32, len(found.Partitions))
	for _, partition := range found.Partitions {
		replicas := partition.Replicas
		for _, broker := range brokers {
			if !slices.Contains(replicas, broker.ID()) {
				replicas = append(replicas, broker.ID())
			}
		}
		assignment[partition.ID] = replicas[:factor]
	}
	if err := c.AlterPartitionReassignments(found.Name, assignment); err != nil {
		return err
	}
	if running := must(c.ListPartitionReassignments(found.Name, []int32{0})); len(running) > 0 {
		return fmt.Errorf("reassignments are running: %v", running)
	}
	return nil
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
