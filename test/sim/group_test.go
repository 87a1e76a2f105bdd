//go:build integration

package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TestKafkaGroupSeeds rebalances and commits through all kinds of faults (K1 to K3).
func TestKafkaGroupSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	n := 20
	if raceEnabled {
		n = 1
	}
	for _, seed := range seeds.Range(1, n) {
		if err := attemptSeed(seed, groupScenario("")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestKafkaGroupBugsAreFound(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	if raceEnabled {
		t.Skip("the simulation is single-threaded")
	}
	for _, bug := range []groupBug{respondEarly, keepMachine, loadTooLittle} {
		for seed := uint64(1); ; seed++ {
			if err := New(seed, groupScenario(bug)).Run(); err != nil && strings.Contains(err.Error(), "group safety") {
				t.Logf("%s: seed %d: %v", bug, seed, err)
				break
			} else if seed == 200 {
				t.Fatalf("no seed detects a coordinator that %s", bug)
			}
		}
	}
}

// groupHistory is what the members of the group have been told.
type groupHistory struct {
	*groupLog
	members     []*groupMember
	committed   map[topology.Partition]topology.Offset // highest acknowledged
	assignments map[int32]string                       // by generation: id of the leader's request
}

func groupScenario(bug groupBug) Config {
	return Config{Brokers: 3, Faulty: 20 * time.Second, Every: 1500 * time.Millisecond, Script: func(s *Sim) {
		h := &groupHistory{
			groupLog:  &groupLog{s: s, bug: bug, config: groupConfig(nil), id: topology.LogID{Topic: s.topics[0].id}, payloads: map[string][]byte{}, loaded: map[*broker]*groupCoordinator{}},
			committed: map[topology.Partition]topology.Offset{}, assignments: map[int32]string{},
		}
		for _, instance := range []string{"", "", "", "static-1", "static-2"} {
			m := &groupMember{h: h, session: core.KafkaSession{Group: "g", KafkaIdentity: core.KafkaIdentity{InstanceID: instance}}}
			h.members = append(h.members, m)
			s.after(s.between(0, 2*time.Second), m.join)
		}
		s.storm()
		s.heal()
		healed := s.now
		if !s.run(time.Minute, func() bool { return h.allCommittedSince(healed) }) {
			s.fail("group liveness: the members did not converge on one generation")
		}
		h.stopped = true
	}}
}

func (h *groupHistory) allCommittedSince(since time.Duration) bool {
	return !slices.ContainsFunc(h.members, func(m *groupMember) bool {
		return m.lastCommit <= since || m.session.Generation != h.members[0].session.Generation
	})
}

// groupMember is a consumer. It owns one partition per generation and counts its offset up.
type groupMember struct {
	h          *groupHistory
	session    core.KafkaSession
	offset     groupmachine.Offset
	lastCommit time.Duration // in this generation
}

// groupRequest repeats a request until a coordinator responds.
func groupRequest[T any](m *groupMember, submit func(*groupCoordinator, time.Time, groupmachine.Reply[T]), then groupmachine.Reply[T]) {
	s, finished := m.h.s, m.h.stopped
	finish := func(value T, err error) {
		if finished {
			return
		}
		if finished = true; errors.Is(err, topology.ErrNotLeader) {
			s.after(50*time.Millisecond, func() { groupRequest(m, submit, then) })
		} else {
			s.tracef(nil, "member %+v: %T %v", m.session, value, err)
			then(value, err)
		}
	}
	retry := func() { finish(*new(T), topology.ErrNotLeader) }
	b := s.findLeader(groupToken)
	if b == nil {
		retry()
		return
	}
	s.after(2*time.Second, retry)
	s.after(s.net.delay(), b.guard(func() {
		if co := m.h.serve(b); co == nil || finished {
			retry()
		} else {
			submit(co, b.now(), func(value T, err error) { s.after(s.net.delay(), func() { finish(value, err) }) })
		}
	}))
}

// succeeded makes the member rejoin after an error.
func (m *groupMember) succeeded(err error) bool {
	// A lost response can leave even the only process of a static member with an outdated id.
	if errors.Is(err, core.ErrUnknownMember) || errors.Is(err, core.ErrFencedInstance) {
		m.session.MemberID = ""
	}
	if err != nil {
		m.join()
	}
	return err == nil
}

func (m *groupMember) join() {
	m.lastCommit = 0
	r := core.KafkaJoin{
		Group: "g", KafkaIdentity: m.session.KafkaIdentity, ProtocolType: "sim", RequireMemberID: true, CanSkipAssignment: true,
		SessionTimeout: 6 * time.Second, RebalanceTimeout: time.Second,
		Protocols: []core.KafkaProtocol{{Name: "cooperative", Metadata: []byte{byte(m.offset.Index)}}},
	}
	groupRequest(m, func(co *groupCoordinator, now time.Time, reply groupmachine.Reply[core.KafkaJoined]) {
		co.Join(now, "tenant", r, reply)
	}, func(j core.KafkaJoined, err error) {
		if m.session.MemberID = cmp.Or(j.MemberID, m.session.MemberID); m.succeeded(err) {
			m.session.Generation = j.Generation
			m.sync(j.Members)
		}
	})
}

// sync assigns, if this member leads, a partition and a unique proposal id to each member.
func (m *groupMember) sync(members []core.KafkaMember) {
	h, s := m.h, m.h.s
	groupRequest(m, func(co *groupCoordinator, now time.Time, reply groupmachine.Reply[core.KafkaSynced]) {
		r := core.KafkaSync{KafkaSession: m.session, Assignments: map[string][]byte{}}
		for i, p := range s.rng.Perm(len(members)) {
			r.Assignments[members[i].MemberID] = fmt.Append([]byte{byte(p)}, s.steps)
		}
		co.Sync(now, "tenant", r, reply)
	}, func(synced core.KafkaSynced, err error) {
		if !m.succeeded(err) {
			return
		}
		generation := m.session.Generation
		if len(synced.Assignment) == 0 {
			s.fail("group safety: %s joined generation %d, but its leader did not see it", m.session.MemberID, generation)
		}
		proposal := string(synced.Assignment[1:])
		if h.assignments[generation] = cmp.Or(h.assignments[generation], proposal); h.assignments[generation] != proposal {
			s.fail("group safety: generation %d has two assignments", generation)
		}
		m.offset.Partition = groupmachine.Partition{Topic: "t", Index: topology.Partition(synced.Assignment[0])}
		m.fetch()
	})
}

func (m *groupMember) fetch() {
	acknowledged := m.h.committed[m.offset.Index]
	groupRequest(m, func(co *groupCoordinator, _ time.Time, reply groupmachine.Reply[[]groupmachine.Fetched]) {
		co.Fetch(core.KafkaOffsetQuery{Group: "g"}, []groupmachine.Partition{m.offset.Partition}, reply)
	}, func(list []groupmachine.Fetched, _ error) {
		if m.offset.Offset = max(0, list[0].Offset); m.offset.Offset < acknowledged {
			m.h.s.fail("group safety: partition %d went back from %d to %d", m.offset.Index, acknowledged, m.offset.Offset)
		}
		m.consume()
	})
}

// consume picks the member's next action. Members misbehave only while there are faults.
func (m *groupMember) consume() {
	s := m.h.s
	switch {
	case !s.calm && s.chance(0.01): // stalls, then commits what it may no longer own
		s.after(s.between(time.Second, 8*time.Second), m.commit)
	case !s.calm && s.chance(0.01): // restarts
		m.succeeded(core.ErrUnknownMember)
	case !s.calm && s.chance(0.01):
		groupRequest(m, func(co *groupCoordinator, now time.Time, reply groupmachine.Reply[[]error]) {
			co.Leave(now, "g", []core.KafkaIdentity{m.session.KafkaIdentity}, reply)
		}, func([]error, error) { m.succeeded(core.ErrUnknownMember) })
	default:
		groupRequest(m, func(co *groupCoordinator, now time.Time, reply groupmachine.Reply[struct{}]) {
			co.Heartbeat(now, m.session, reply)
		}, func(_ struct{}, err error) {
			if m.succeeded(err) {
				m.commit()
			}
		})
	}
}

func (m *groupMember) commit() {
	h := m.h
	m.offset.Offset++
	groupRequest(m, func(co *groupCoordinator, now time.Time, reply groupmachine.Reply[map[groupmachine.Partition]bool]) {
		co.Commit(now, "tenant", m.session, []groupmachine.Offset{m.offset}, reply)
	}, func(_ map[groupmachine.Partition]bool, err error) {
		if m.succeeded(err) {
			h.committed[m.offset.Index], m.lastCommit = max(h.committed[m.offset.Index], m.offset.Offset), h.s.now
			h.s.after(h.s.between(0, 400*time.Millisecond), m.fetch)
		}
	})
}
