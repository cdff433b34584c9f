// What one scenario has on one system, and what it has seen there.

package main

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type scenario struct {
	name string
	run  func(*scene)
}

type observation struct{ step, value string }

// A scene's topic has two partitions, of which most scenarios use the first.
type scene struct {
	name        string // also that of its topic and its group
	seed        connection
	leader      connection
	connections []connection
	seen        []observation
}

// play returns an error if the scenario could not go on.
func play(what scenario, name, address string, v versions) (seen []observation, err error) {
	s := &scene{name: name}
	defer func() {
		for _, c := range s.connections {
			c.Close()
		}
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%v, after %v", reason, s.seen)
		}
	}()
	s.seed = dial(address, v)
	s.connections = append(s.connections, s.seed)
	s.openTopic()
	what.run(s)
	return s.seen, nil
}

func (s *scene) see(step string, values ...any) {
	s.seen = append(s.seen, observation{step, strings.TrimSpace(fmt.Sprintln(values...))})
}

func (s *scene) connect(host string, port int32) connection {
	c := dial(net.JoinHostPort(host, fmt.Sprint(port)), s.seed.versions)
	s.connections = append(s.connections, c)
	return c
}

// openTopic creates the topic, and waits until all brokers know it and its first partition is served.
func (s *scene) openTopic() {
	waitFor("a new topic", func() bool { return s.create(newTopic(s.name)) == 0 })
	brokers := s.metadata(s.seed, s.name).Brokers
	for _, broker := range brokers {
		c := s.connect(broker.Host, broker.Port)
		waitFor("the topic", func() bool { return s.metadata(c, s.name).Topics[0].ErrorCode == 0 })
	}
	waitFor("a leader", func() bool {
		leader := s.metadata(s.seed, s.name).Topics[0].Partitions[0].Leader
		at := slices.IndexFunc(brokers, func(broker kmsg.MetadataResponseBroker) bool { return broker.NodeID == leader })
		if at < 0 {
			return false
		}
		s.leader = s.connections[len(s.connections)-len(brokers)+at]
		return s.listOffset(s.first(), latest).ErrorCode == 0
	})
}

func newTopic(name string) kmsg.CreateTopicsRequestTopic {
	return kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 2, ReplicationFactor: -1}
}

func (s *scene) create(topic kmsg.CreateTopicsRequestTopic) code {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	return code(ask[*kmsg.CreateTopicsResponse](s.seed, request).Topics[0].ErrorCode)
}

func (s *scene) metadata(c connection, topic string) *kmsg.MetadataResponse {
	return ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
}

type partition struct {
	topic string
	index int32
}

func (s *scene) first() partition            { return partition{s.name, 0} }
func (s *scene) unknownPartition() partition { return partition{s.name, 7} }
func (s *scene) unknownTopic() partition     { return partition{s.name + "-unknown", 0} }
