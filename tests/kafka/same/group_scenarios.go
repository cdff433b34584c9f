// Scenarios of classic groups.

package main

import "strings"

var groupScenarios = []scenario{
	{"one-member", func(s *scene) {
		m := s.stableMember(nil)
		s.see("heartbeat and commit", m.heartbeat(), m.commit(5))
		s.see("stable", m.describe(), m.listed())
		s.see("leave", m.leave())
		s.see("empty", m.describe(), m.listed(), m.committed())
		s.see("after leaving", m.heartbeat(), m.commit(6), m.leave())
		next := s.newMember()
		s.see("the next member", next.join()())
	}},
	{"unknown-group", func(s *scene) {
		m := s.newMember()
		s.see("describe and list", m.describe(), m.listed())
		s.see("offsets", m.committed(s.first()), m.committed())
		s.see("delete", m.deleteGroup(), m.deleteOffset(s.first()))
		m.id, m.generation = "stranger", 1
		s.tryMember(m)
	}},
	{"unknown-member", func(s *scene) {
		stranger := *s.stableMember(nil)
		stranger.id = "stranger"
		s.tryMember(&stranger)
	}},
	{"illegal-generation", func(s *scene) {
		m := s.stableMember(nil)
		m.generation++
		s.see("ahead", m.heartbeat(), m.sync()(), m.commit(1))
		m.generation -= 2
		s.see("behind", m.heartbeat(), m.sync()(), m.commit(1))
		s.see("offsets", m.committed())
	}},
	{"rebalance-in-progress", func(s *scene) {
		first, second := s.stableMember(nil), s.newMember()
		joined := second.join()
		first.waitForState("PreparingRebalance")
		s.see("preparing", first.heartbeat(), first.commit(1), first.sync()(), first.describe())
		s.see("both join", first.join()(), "and", joined())
		s.see("completing", first.heartbeat(), first.commit(2), first.describe())
		synced := second.sync()
		s.see("both sync", first.sync(first, second)(), synced())
		s.see("stable", first.describe(), first.committed())
		s.see("the follower joins again", second.join()(), first.heartbeat())
		s.see("the leader leaves", first.leave(), second.heartbeat(), second.join()())
	}},
	{"fenced-static-member", func(s *scene) {
		former, restarted := s.stableMember(new("one")), s.newMember()
		restarted.instance = former.instance
		s.see("restart", restarted.join()(), restarted.sync()(), restarted.heartbeat())
		s.tryMember(former)
		restarted.id = ""
		s.see("removed by its instance", restarted.leave(), restarted.describe())
	}},
	{"expired-session", func(s *scene) {
		m := s.newMember()
		m.sessionMs = 6000
		m.join()()
		m.sync(m)()
		m.waitForState("Empty")
		s.tryMember(m)
	}},
	{"inconsistent-protocols", func(s *scene) {
		first := s.stableMember(nil)
		try := func(step, kind string, protocols ...string) {
			m := s.newMember()
			m.kind, m.protocols = kind, protocols
			s.see(step, m.join()())
		}
		try("another assignor", "consumer", "sticky")
		try("no assignor", "consumer")
		try("another type", "connect", "range")
		s.see("undisturbed", first.heartbeat())
	}},
	{"invalid-joins", func(s *scene) {
		m := s.newMember()
		m.sessionMs = 5999
		s.see("a short session", m.join()())
		m.sessionMs = 1_800_001
		s.see("a long session", m.join()())
		m.sessionMs, m.group = 6000, ""
		s.see("no group", m.join()())
	}},
	{"commits-without-members", func(s *scene) {
		m := s.newMember()
		s.see("with metadata", m.commitTo(s.first(), 9, new("note")), m.committed(s.first()))
		s.see("backwards", m.commit(3), m.committed(s.first()))
		s.see("another partition", m.committed(partition{s.name, 1}))
		s.see("the group", m.describe(), m.listed())
		s.see("4,096 bytes of metadata", m.commitTo(s.first(), 4, new(strings.Repeat("m", 4096))))
		s.see("4,097 bytes", m.commitTo(s.first(), 5, new(strings.Repeat("m", 4097))), m.committed())
		s.see("an unknown topic", m.commitTo(s.unknownTopic(), 1, nil), m.committed(s.unknownTopic()))
		s.see("an unknown partition", m.commitTo(s.unknownPartition(), 1, nil), m.committed(s.unknownPartition()))
		s.stableMember(nil)
		s.see("beside a member", m.commit(1))
	}},
	{"deleting-groups", func(s *scene) {
		m := s.stableMember(nil)
		m.commit(1)
		s.see("not empty", m.deleteGroup(), m.committed())
		m.leave()
		s.see("empty", m.deleteGroup(), m.committed(), m.describe(), m.listed())
		s.see("again", m.deleteGroup())
	}},
	{"deleting-offsets", func(s *scene) {
		m := s.stableMember(nil)
		m.commit(1)
		s.see("subscribed", m.deleteOffset(s.first()), m.committed())
		m.leave()
		s.see("of an unknown topic", m.deleteOffset(s.unknownTopic()))
		s.see("empty", m.deleteOffset(s.first()), m.committed())
	}},
}

func (s *scene) tryMember(m *member) {
	s.see("its heartbeat", m.heartbeat())
	s.see("its sync", m.sync()())
	s.see("its commit", m.commit(1))
	s.see("its join", m.join()())
	s.see("its leave", m.leave())
}
