// Single requests for tests/alone/teams.rs. Each argument is a step, "VERB TOPIC" or "VERB TOPIC GROUP".

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

const stepTimeout = time.Minute

// tryAll prints each step with "ok", or with the name of its error.
func tryAll(steps []string) {
	for _, step := range steps {
		words := append(strings.Fields(step), "")
		err := try(words[0], words[1], words[2])
		if refusal, isRefusal := errors.AsType[*kerr.Error](err); isRefusal {
			fmt.Printf("%s: %s\n", step, refusal.Message)
		} else if err != nil {
			fmt.Printf("%s: %v\n", step, err)
		} else {
			fmt.Printf("%s: ok\n", step)
		}
	}
}

func try(verb, topic, group string) error {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	options := []kgo.Opt{kgo.SASL(oauth.Oauth(readToken)), kgo.DefaultProduceTopic(topic)}
	if group != "" {
		options = append(options, kgo.ConsumerGroup(group))
	}
	if verb == "consume" {
		options = append(options, kgo.ConsumeTopics(topic))
	}
	client := connect(options...)
	defer client.Close()
	switch verb {
	case "produce":
		return client.ProduceSync(ctx, kgo.StringRecord("1")).FirstErr()
	case "consume":
		return client.PollFetches(ctx).Err()
	case "create":
		return create(ctx, client, topic, 1, "delete")
	case "create-wide":
		return create(ctx, client, topic, 100, "delete")
	case "create-compacted":
		return create(ctx, client, topic, 1, "compact")
	case "alter":
		return alter(ctx, client, topic)
	case "grow":
		return grow(ctx, client, topic)
	case "delete":
		return remove(ctx, client, topic)
	default:
		return fmt.Errorf("no such verb: %s", verb)
	}
}

func create(ctx context.Context, client *kgo.Client, topic string, partitions int32, policy string) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: partitions, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: &policy}},
	}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func alter(ctx context.Context, client *kgo.Client, topic string) error {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("3600000")}},
	}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

func grow(ctx context.Context, client *kgo.Client, topic string) error {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 100}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func remove(ctx context.Context, client *kgo.Client, topic string) error {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{topic}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
