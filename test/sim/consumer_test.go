//go:build integration

package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A consumer gives up its partitions before the coordinator can remove it, so that two owners of a
// partition are always the coordinator's fault.
const (
	consumerSession   = 3 * time.Second
	consumerLease     = consumerSession - 200*time.Millisecond // allows for clock drift
	consumerRebalance = 8 * time.Second
	consumerInterval  = 400 * time.Millisecond
)

// consumer is one process of a member, of either protocol.
type consumer struct {
	g                        *consumerGroup
	name                     string
	id                       core.KafkaIdentity
	epoch                    int32
	topics                   []string
	classic, eager, byRanges bool
	stopped, rejoin          bool

	assigned, owned []groupmachine.Partition
	leaseEnd        time.Duration
	complete        bool // the next heartbeat has all fields
	reported        []groupmachine.Partition
}

func (g *consumerGroup) start(instance string, isClassic bool) *consumer {
	s := g.s
	g.processes++
	c := &consumer{
		g: g, name: fmt.Sprint("p", g.processes), id: core.KafkaIdentity{InstanceID: instance}, classic: isClassic,
		topics: [][]string{{"a"}, {"a", "b"}, {"a", "b"}}[s.rng.IntN(3)], eager: s.chance(0.5), byRanges: s.chance(0.3),
	}
	s.tracef(nil, "start %s: instance %q, classic %t, eager %t, topics %v", c.name, instance, isClassic, c.eager, c.topics)
	if isClassic {
		c.join()
	} else {
		c.id.MemberID = c.name
		c.heartbeat()
	}
	return c
}

// send delivers a request, and calls then once unless the process stops. A request with repeatable
// set may also arrive after its timeout, or twice.
func send[T any](c *consumer, repeatable bool, request func(*groupmachine.Machine, time.Time, groupmachine.Reply[T]), then groupmachine.Reply[T]) {
	s, finished := c.g.s, false
	if c.g.stopped {
		return
	}
	finish := func(value T, err error) {
		if !finished && !c.stopped {
			finished = true
			if s.now >= c.leaseEnd {
				c.lose()
			}
			then(value, err)
		}
	}
	faulty := func(p float64) bool { return !s.calm && s.chance(p) }
	arrive := func(reply groupmachine.Reply[T]) {
		c.g.serve(func(m *groupmachine.Machine, now time.Time) { request(m, now, reply) })
	}
	timeout := 700 * time.Millisecond
	if _, parks := any(then).(groupmachine.Reply[core.KafkaJoined]); parks && s.calm {
		timeout = 2 * consumerRebalance
	}
	s.after(timeout, func() { finish(*new(T), topology.ErrUnavailable) })
	if repeatable && faulty(0.15) {
		s.after(s.between(0, 4*time.Second), func() { arrive(func(T, error) {}) })
	}
	if faulty(0.05) {
		return
	}
	s.after(s.between(0, 10*time.Millisecond), func() {
		arrive(func(value T, err error) {
			if !faulty(0.07) {
				s.after(s.between(0, 10*time.Millisecond), func() { finish(value, err) })
			}
		})
	})
}

func isTransient(err error) bool {
	return errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrNotLeader) || errors.Is(err, core.ErrReportRequired)
}

func (c *consumer) owns(p groupmachine.Partition) bool {
	return !c.stopped && c.g.s.now < c.leaseEnd && slices.Contains(c.owned, p)
}

// lose gives up all partitions without a commit. A member of the consumer protocol joins again.
func (c *consumer) lose() {
	c.rejoin = c.rejoin || len(c.owned) > 0
	if c.assigned, c.owned = nil, nil; !c.classic {
		c.epoch = 0
	}
}

// acquire starts to consume the assigned partitions.
func (c *consumer) acquire() {
	for _, p := range c.assigned {
		if other := c.g.lastOwner[p]; other != nil && other != c && other.owns(p) {
			c.g.s.fail("group safety: %s got %v, which %s owns", c.name, p, other.name)
		}
		if c.g.lastOwner[p] = c; !slices.Contains(c.owned, p) {
			c.owned = append(slices.Clone(c.owned), p)
		}
	}
}

// revoke stops to consume the other partitions, and reports whether there were any.
func (c *consumer) revoke() bool {
	before := len(c.owned)
	c.owned = slices.DeleteFunc(slices.Clone(c.owned), func(p groupmachine.Partition) bool { return !slices.Contains(c.assigned, p) })
	return len(c.owned) < before
}

func (c *consumer) session() core.KafkaSession {
	return core.KafkaSession{Group: "g", KafkaIdentity: c.id, Generation: c.epoch}
}

// commit must fail once another process has consumed the partition (K8).
func (c *consumer) commit() {
	s := c.g.s
	if len(c.owned) == 0 || s.calm {
		return
	}
	p, session := c.owned[s.rng.IntN(len(c.owned))], c.session()
	t, _ := c.g.lookUpTopic(p.Topic)
	s.after(s.between(0, 2*time.Second), func() {
		owner := c.g.lastOwner[p]
		c.g.serve(func(m *groupmachine.Machine, now time.Time) {
			m.Commit(now, "tenant", session, []groupmachine.Offset{{Partition: p, TopicID: t.ID}}, func(_ map[groupmachine.Partition]bool, err error) {
				if err == nil && owner != c {
					s.fail("group safety: %s committed %v in epoch %d after %s got it", c.name, p, session.Generation, owner.name)
				}
			})
		})
	})
}

// stop ends the process, which may leave the group first.
func (c *consumer) stop() {
	c.g.s.tracef(nil, "stop %s", c.name)
	switch c.stopped = true; {
	case c.g.s.chance(0.3):
	case !c.classic:
		r := core.ConsumerHeartbeat{Group: "g", KafkaIdentity: c.id, Epoch: -1}
		if c.id.InstanceID != "" {
			r.Epoch = core.LeaveTemporarily
		}
		send(c, true, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[core.ConsumerAssignment]) {
			m.ConsumerHeartbeat(now, "tenant", r, consumergroup.Match{}, reply)
		}, nil)
	case c.id.InstanceID == "":
		send(c, true, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[[]error]) {
			m.Leave(now, "g", []core.KafkaIdentity{c.id}, reply)
		}, nil)
	}
}

// heartbeat runs the consumer protocol. Like the Java client, it sends only what has changed.
func (c *consumer) heartbeat() {
	s, sent := c.g.s, c.g.s.now
	if s.now >= c.leaseEnd {
		c.lose()
	}
	r := core.ConsumerHeartbeat{Group: "g", KafkaIdentity: c.id, Epoch: c.epoch, RebalanceTimeout: -1}
	if c.complete = c.complete || c.epoch == 0; c.complete {
		if r.RebalanceTimeout, r.Topics = consumerRebalance, c.topics; c.byRanges {
			r.Assignor = consumergroup.Range
		}
	}
	if c.complete || !slices.Equal(c.owned, c.reported) {
		r.Owned, c.reported = []core.KafkaPartitions{}, c.owned
		for _, p := range c.owned {
			t, _ := c.g.lookUpTopic(p.Topic)
			r.Owned = append(r.Owned, core.KafkaPartitions{TopicID: t.ID, Partitions: []int32{int32(p.Index)}})
		}
	}
	reported := c.reported
	send(c, true, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[core.ConsumerAssignment]) {
		if c.stopped && r.Epoch == 0 && c.id.InstanceID != "" {
			return // no coordinator could tell it from the join of a new process
		}
		m.AlterGroupConfig(now, "tenant", "g", core.KafkaGroupConfigPatch{
			SessionMS: new(int32(consumerSession.Milliseconds())), HeartbeatMS: new(int32(consumerInterval.Milliseconds())),
		}, func(struct{}, error) {})
		m.ConsumerHeartbeat(now, "tenant", r, consumergroup.Match{}, func(a core.ConsumerAssignment, err error) {
			if s.tracing {
				s.tracef(nil, "%s: heartbeat of %s in epoch %d, owned %v (sent: %t): epoch %d, assigned %v (sent: %t), %v",
					c.name, seconds(sent), r.Epoch, reported, r.Owned != nil, a.Epoch, partitionsOf(a), a.Partitions != nil, err)
			}
			reply(a, err)
		})
	}, func(a core.ConsumerAssignment, err error) {
		s.after(s.between(0, consumerInterval), func() {
			if !c.stopped {
				c.heartbeat()
			}
		})
		if c.complete = err != nil; err != nil || r.Epoch > 0 && c.epoch == 0 {
			if !isTransient(err) {
				c.lose()
			}
			return
		}
		c.epoch, c.leaseEnd = a.Epoch, sent+consumerLease
		if a.Partitions != nil {
			c.assigned = partitionsOf(a)
			c.acquire()
			s.after(s.between(0, time.Second), func() { c.revoke() })
		}
		c.commit()
	})
}

func partitionsOf(a core.ConsumerAssignment) (list []groupmachine.Partition) {
	for _, t := range a.Partitions {
		for _, index := range t.Partitions {
			list = append(list, groupmachine.Partition{Topic: t.Topic, Index: topology.Partition(index)})
		}
	}
	return list
}

// recover continues the classic protocol after an error.
func (c *consumer) recover(err error, retry func()) {
	c.g.s.tracef(nil, "%s: generation %d: %v", c.name, c.epoch, err)
	if !isTransient(err) {
		retry = c.join
	}
	if errors.Is(err, core.ErrUnknownMember) || errors.Is(err, core.ErrFencedInstance) {
		c.id.MemberID = ""
	}
	if c.id.MemberID == "" || errors.Is(err, core.ErrIllegalGeneration) {
		c.lose()
	}
	c.g.s.after(50*time.Millisecond, retry)
}

func (c *consumer) join() {
	if c.stopped {
		return
	} else if c.eager || c.g.s.now >= c.leaseEnd {
		c.lose()
	}
	c.rejoin = false
	metadata := kmsg.ConsumerMemberMetadata{Version: 1, Topics: c.topics, UserData: fmt.Append(nil, c.g.topics[0].Partitions)}
	for _, p := range c.owned {
		metadata.OwnedPartitions = append(metadata.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{Topic: p.Topic, Partitions: []int32{int32(p.Index)}})
	}
	r := core.KafkaJoin{
		Group: "g", KafkaIdentity: c.id, ProtocolType: "consumer", RequireMemberID: true, CanSkipAssignment: true,
		SessionTimeout: consumerSession, RebalanceTimeout: consumerRebalance, Protocols: []core.KafkaProtocol{{Name: "sim", Metadata: metadata.AppendTo(nil)}},
	}
	send(c, false, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[core.KafkaJoined]) {
		if !c.stopped {
			m.Join(now, "tenant", r, reply)
		}
	}, func(j core.KafkaJoined, err error) {
		if err == nil || errors.Is(err, core.ErrMemberIDRequired) {
			c.id.MemberID = j.MemberID
		}
		if err != nil {
			c.recover(err, c.join)
			return
		}
		c.epoch = j.Generation
		c.sync(c.g.assign(j.Members))
	})
}

// assign is a cooperative assignor. A partition that moves gets no owner in this generation.
func (g *consumerGroup) assign(members []core.KafkaMember) map[string][]byte {
	subscribers, owner := map[string][]string{}, map[groupmachine.Partition]string{}
	slices.SortFunc(members, func(a, b core.KafkaMember) int { return cmp.Compare(a.MemberID, b.MemberID) })
	for _, m := range members {
		var metadata kmsg.ConsumerMemberMetadata
		_ = metadata.ReadFrom(m.Metadata)
		for _, topic := range metadata.Topics {
			subscribers[topic] = append(subscribers[topic], m.MemberID)
		}
		for _, t := range metadata.OwnedPartitions {
			owner[groupmachine.Partition{Topic: t.Topic, Index: topology.Partition(t.Partitions[0])}] = m.MemberID
		}
	}
	assignments := map[string][]byte{}
	for _, m := range members {
		var a kmsg.ConsumerMemberAssignment
		for _, t := range g.topics {
			for i := 0; i < t.Partitions && len(subscribers[t.Name]) > 0; i++ {
				to := subscribers[t.Name][i%len(subscribers[t.Name])]
				if to == m.MemberID && cmp.Or(owner[groupmachine.Partition{Topic: t.Name, Index: topology.Partition(i)}], to) == to {
					a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Name, Partitions: []int32{int32(i)}})
				}
			}
		}
		assignments[m.MemberID] = a.AppendTo(nil)
	}
	return assignments
}

func (c *consumer) sync(assignments map[string][]byte) {
	sent, r := c.g.s.now, core.KafkaSync{KafkaSession: c.session(), Assignments: assignments}
	send(c, false, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[core.KafkaSynced]) {
		m.Sync(now, "tenant", r, reply)
	}, func(synced core.KafkaSynced, err error) {
		if err != nil {
			c.recover(err, func() { c.sync(assignments) })
			return
		}
		c.assigned, c.leaseEnd = groupmachine.Assigned("consumer", synced.Assignment), sent+consumerLease
		c.g.s.tracef(nil, "%s: generation %d: synced %v", c.name, c.epoch, c.assigned)
		if c.acquire(); c.revoke() {
			c.rejoin = true
		}
		c.classicHeartbeat()
	})
}

func (c *consumer) classicHeartbeat() {
	if c.rejoin || c.stopped {
		c.join()
		return
	}
	sent, session := c.g.s.now, c.session()
	send(c, true, func(m *groupmachine.Machine, now time.Time, reply groupmachine.Reply[struct{}]) {
		m.Heartbeat(now, session, reply)
	}, func(_ struct{}, err error) {
		if err != nil {
			c.recover(err, c.classicHeartbeat)
			return
		}
		c.leaseEnd = sent + consumerLease
		c.commit()
		c.g.s.after(c.g.s.between(0, consumerInterval), c.classicHeartbeat)
	})
}
