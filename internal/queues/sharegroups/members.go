package sharegroups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// changeTimeout is well below the time after which clients abandon a heartbeat.
	changeTimeout = 5 * time.Second

	// A member takes about this much memory beyond its strings and partition numbers.
	memberBytes, topicBytes = 768, 96
)

// member is guarded by Coordinator.mu. Its slices are replaced, never modified.
type member struct {
	core.ConsumerMember  // only Epoch, Rack, Topics and Assigned
	clientID, clientHost string
	joined, seen         time.Time
	team                 uint64 // layout.team
	working              bool   // see survey
	surveyed             time.Time

	memory   fair.Lease
	deadline time.Time
	expiry   *time.Timer
}

// Heartbeat implements core.ShareGroups.
func (co *Coordinator) Heartbeat(ctx context.Context, c core.Caller, r core.ShareHeartbeat) (none core.ConsumerAssignment, _ error) {
	if err := check(&r); err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	q, err := co.find(ctx, c, r.Group)
	isNew := r.Epoch == 0 && errors.Is(err, topology.ErrUnknownGroup)
	if err != nil && !isNew {
		return none, err
	}
	topics, err := co.subscription(&r)
	if err != nil || r.Epoch < 0 {
		return core.ConsumerAssignment{MemberID: r.MemberID, Epoch: r.Epoch}, err
	}

	// Every heartbeat looks its topics up, and thereby follows their creation, growth and deletion.
	var layout layout
	var missing []string
	for _, name := range topics {
		t, ok := co.lookUp(name)
		if !ok {
			continue
		}
		readable := r.MayRead == nil || r.MayRead(name)
		layout.add(&t, readable, co.cfg.Leader)
		if _, has := slices.BinarySearch(q.Topics, name); !has && readable {
			missing = append(missing, name)
		}
	}
	if isNew || missing != nil {
		change := core.QueueChange{Name: r.Group, Mode: core.QueueEnsure, Kafka: true, AddTopics: missing}
		if q, _, err = co.cfg.Queues.ChangeQueue(ctx, c, change); err != nil {
			return none, err
		}
	}
	timeouts := core.ShareTimeouts(q.KafkaConfigs)
	if layout.isDivisible() {
		co.survey(ctx, r.Group, r.MemberID, timeouts.HeartbeatInterval())
	}
	return co.update(c, &r, topics, &layout, timeouts)
}

// check validates a heartbeat, and sorts its topics.
func check(r *core.ShareHeartbeat) error {
	slices.Sort(r.Topics)
	switch r.Topics = slices.Compact(r.Topics); {
	case r.Epoch < -1:
		return core.Invalid("heartbeat: the member epoch is below -1")
	case r.Epoch == 0 && len(r.Topics) == 0:
		return core.Invalid("heartbeat: a member must join with a subscription")
	case len(r.Topics) > core.MaxQueueTopics:
		return core.Invalid("heartbeat: a member can subscribe to at most %d topics", core.MaxQueueTopics)
	}
	return cmp.Or(topology.CheckKafkaGroupID(r.Group), topology.CheckName("member id", r.MemberID), topology.CheckName("rack", cmp.Or(r.Rack, "none")))
}

// subscription returns the topics of the sender, or removes it if it leaves.
//
// An unknown member that names its topics is admitted at any epoch. Clients send all fields after the
// error that leads them to a new coordinator. Told to join again, they would discard their sessions
// and pending acknowledgements, and those records would be delivered twice.
func (co *Coordinator) subscription(r *core.ShareHeartbeat) ([]string, error) {
	co.mu.Lock()
	defer co.mu.Unlock()
	switch m := co.groups[r.Group][r.MemberID]; {
	case m == nil && (r.Topics == nil || r.Epoch < 0):
		return nil, core.ErrUnknownMember
	case r.Epoch < 0:
		co.remove(r.Group, r.MemberID, m)
	case r.Topics == nil && r.Epoch > m.Epoch:
		return nil, core.ErrFencedMember
	case r.Topics == nil:
		return m.Topics, nil
	}
	return r.Topics, nil
}

// update records a heartbeat.
func (co *Coordinator) update(c core.Caller, r *core.ShareHeartbeat, topics []string, layout *layout, timeouts core.KafkaGroupConfig) (core.ConsumerAssignment, error) {
	co.mu.Lock()
	defer co.mu.Unlock()
	group, id := r.Group, r.MemberID // the timer must not keep r
	m := co.groups[group][id]
	if m == nil {
		m = &member{memory: co.cfg.Members.Lease(cmp.Or(c.Principal, r.ClientHost)), joined: time.Now().UTC()}
	}
	m.team = layout.team
	assigned := layout.assign(co.rank(group, id, m, timeouts.HeartbeatInterval()))
	rack := cmp.Or(r.Rack, m.Rack)
	size := memberBytes + len(group) + len(id) + len(rack) + len(r.ClientID)
	for _, name := range topics {
		size += topicBytes + len(name)
	}
	for _, t := range assigned {
		size += 4 * len(t.Partitions)
	}
	if int64(size) > co.cfg.Members.Limit() || m.memory.Grow(int64(size)) != nil {
		return core.ConsumerAssignment{}, fmt.Errorf("%w; see kafka-group-memory", core.ErrGroupFull)
	}
	m.memory.Resize(int64(size))

	same := func(a, b core.KafkaPartitions) bool {
		return a.TopicID == b.TopicID && slices.Equal(a.Partitions, b.Partitions)
	}
	if m.Epoch = max(m.Epoch, r.Epoch); m.Epoch == 0 || !slices.EqualFunc(m.Assigned, assigned, same) {
		m.Epoch = m.Epoch%math.MaxInt32 + 1
	}
	m.Rack, m.Topics, m.Assigned, m.clientID, m.clientHost = rack, slices.Clone(topics), assigned, r.ClientID, r.ClientHost
	m.seen, m.deadline = time.Now().UTC(), time.Now().Add(timeouts.SessionTimeout())
	if m.expiry == nil {
		m.expiry = time.AfterFunc(timeouts.SessionTimeout(), func() { co.expire(group, id, m) })
		if co.groups[group] == nil {
			co.groups[group] = map[string]*member{}
		}
		co.groups[group][id] = m
	}
	m.expiry.Reset(timeouts.SessionTimeout())

	result := core.ConsumerAssignment{MemberID: id, Epoch: m.Epoch, HeartbeatInterval: timeouts.HeartbeatInterval()}
	if r.Epoch != m.Epoch || r.Topics != nil {
		result.Partitions = assigned
	}
	return result, nil
}

func (co *Coordinator) expire(group, id string, m *member) {
	co.mu.Lock()
	defer co.mu.Unlock()
	if co.groups[group][id] == m && !time.Now().Before(m.deadline) { // a heartbeat may have taken the lock first
		co.remove(group, id, m)
	}
}

// remove needs co.mu.
func (co *Coordinator) remove(group, id string, m *member) {
	m.expiry.Stop()
	m.memory.Release()
	if delete(co.groups[group], id); len(co.groups[group]) == 0 {
		delete(co.groups, group)
	}
}
