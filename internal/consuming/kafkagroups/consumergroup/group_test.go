package consumergroup

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
)

const (
	sessionTimeout   = 45 * time.Second
	rebalanceTimeout = 10 * time.Second
)

// driver runs a Group on a log in memory. The topic "t" has four partitions.
type driver struct {
	*testing.T
	g        *Group
	now      time.Time
	log      [][]byte
	topics   map[string]Topic
	deleted  uuid.UUID
	maxBytes int
}

func newDriver(t *testing.T) *driver {
	d := &driver{T: t, now: time.UnixMilli(1_000_000), topics: map[string]Topic{}, maxBytes: 1 << 30}
	d.setTopic("t", 4)
	d.failOver()
	return d
}

func (d *driver) setTopic(name string, partitions int) {
	d.topics[name] = Topic{name, uuid.UUID{name[0]}, partitions}
}

func (d *driver) failOver() {
	d.g = New(Config{
		Lookup:         func(name string) (Topic, bool) { t, ok := d.topics[name]; return t, ok },
		TopicDeleted:   func(id uuid.UUID) bool { return id == d.deleted },
		SessionTimeout: func() time.Duration { return sessionTimeout },
	}, 0)
	for _, record := range d.log {
		var c Change
		d.expect(json.Unmarshal(record, &c), nil)
		d.g.Apply(&c)
	}
	d.g.Start(d.now)
}

func (d *driver) advance(by time.Duration) {
	if d.now = d.now.Add(by); !d.now.Before(d.g.NextTick()) {
		d.g.Tick(d.now)
	}
	if c := d.g.TakeChange(); c != nil {
		record, _ := json.Marshal(c)
		d.log = append(d.log, record)
	}
}

func (d *driver) expect(got, want any) {
	d.Helper()
	if got != want {
		d.Fatalf("got %v, want %v", got, want)
	}
}

// send returns the assignment as "t01 u0", "-" if the response has none, or the error.
func (d *driver) send(r core.ConsumerHeartbeat) (core.ConsumerAssignment, any) {
	var match Match // any regular expression matches all topics
	if r.Regex != nil {
		match.Regex = *r.Regex
		for name := range d.topics {
			if r.MayDescribe == nil || r.MayDescribe(name) {
				match.Topics = TopicSet(append(match.Topics, name))
			}
		}
	}
	a, err := d.g.Heartbeat(d.now, &r, match, func(bytes int) bool { return bytes <= d.maxBytes })
	if d.advance(0); err != nil {
		return a, err
	} else if a.Partitions == nil {
		return a, "-"
	}
	var topics []string
	for _, t := range a.Partitions {
		topics = append(topics, t.Topic+strings.NewReplacer("[", "", "]", "", " ", "").Replace(fmt.Sprint(t.Partitions)))
	}
	return a, strings.Join(topics, " ")
}

// client owns exactly what its last response assigned.
type client struct {
	d *driver
	core.ConsumerHeartbeat
}

func (d *driver) client(id string, topics ...string) *client {
	return &client{d, core.ConsumerHeartbeat{
		KafkaIdentity: core.KafkaIdentity{MemberID: id}, Topics: topics, RebalanceTimeout: rebalanceTimeout, Owned: []core.KafkaPartitions{},
	}}
}

func (c *client) beat() any {
	a, outcome := c.d.send(c.ConsumerHeartbeat)
	if a.Partitions != nil {
		c.Epoch, c.Owned = a.Epoch, a.Partitions
	}
	return outcome
}

// brief sends a heartbeat without optional fields.
func (c *client) brief() any {
	_, outcome := c.d.send(core.ConsumerHeartbeat{KafkaIdentity: c.KafkaIdentity, Epoch: c.Epoch, RebalanceTimeout: -1})
	return outcome
}

func (c *client) leave(epoch int32) {
	c.d.send(core.ConsumerHeartbeat{KafkaIdentity: c.KafkaIdentity, Epoch: epoch})
}

func (c *client) commit(epoch, index int32) error {
	return c.d.g.CheckCommit(core.KafkaSession{KafkaIdentity: c.KafkaIdentity, Generation: epoch}, c.d.topics["t"].ID, index)
}

func (d *driver) settle(clients ...*client) (assignments string) {
	d.Helper()
	for range 3 {
		assignments = ""
		for _, c := range clients {
			assignments += fmt.Sprint(c.beat(), ";")
		}
	}
	d.expect(d.g.Summary().State, core.GroupStable)
	return assignments
}

func TestK7GrantFollowsRevocation(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a", "t"), d.client("b", "t")
	d.expect(a.beat(), "t0123")
	d.expect(b.beat(), "")
	d.expect(a.brief(), "t01")
	for range 2 {
		d.expect(b.beat(), "")
		d.expect(d.g.Summary().State, core.GroupReconciling)
		d.failOver()
	}
	d.expect(a.beat(), "t01") // still reports all four
	d.expect(b.beat(), "")
	d.expect(a.beat(), "t01")
	d.expect(a.brief(), "-")
	d.expect(b.beat(), "t23")
	d.expect(b.brief(), "t23") // until it confirms them
	d.settle(a, b)
	d.expect(b.brief(), "-")
}

func TestK7DelayedReportReleasesNothing(t *testing.T) {
	d := newDriver(t)
	a, b, c := d.client("a", "t"), d.client("b", "t", "u"), d.client("c", "t")
	a.beat()
	d.expect(b.beat(), "")
	delayed := b.ConsumerHeartbeat
	d.expect(d.settle(a, b), "t01;t23;")
	owned := b.Epoch

	b.Topics, delayed.Topics = []string{"u"}, []string{"u"}
	d.expect(b.beat(), "") // it begins to revoke
	_, outcome := d.send(delayed)
	d.expect(outcome, "")
	d.expect(b.commit(owned, 2), nil)
	d.expect(c.beat(), "")
	d.expect(b.brief(), core.ErrReportRequired) // the report might have been current
	revoking := b.Epoch
	b.beat()
	d.expect(c.beat(), "t23")
	d.expect(b.commit(revoking, 2), core.ErrStaleMember)
}

func TestK8CommitNeedsAnEpochOfOwnership(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a", "t"), d.client("b", "t")
	a.beat()
	first := a.Epoch
	d.settle(a, b)
	d.expect(a.commit(first, 0), nil)
	d.expect(a.commit(first, 3), core.ErrStaleMember)
	d.expect(a.commit(a.Epoch+1, 0), core.ErrStaleMember)
	b.leave(-1)
	d.expect(b.commit(b.Epoch, 3), core.ErrUnknownMember)
	d.expect(a.beat(), "t0123")
	d.failOver()
	d.expect(a.commit(first, 0), nil)
	d.expect(a.commit(first, 3), core.ErrStaleMember) // b has had it since
	d.expect(a.commit(a.Epoch, 3), nil)
}

func TestK8EveryReleaseChangesTheEpoch(t *testing.T) {
	d := newDriver(t)
	a := d.client("a", "t")
	a.beat()
	first := a.Epoch
	d.client("b", "t").beat()
	d.expect(a.beat(), "t01")
	a.Topics = []string{}
	d.expect(a.beat(), "") // releases two, and begins to revoke the others
	d.expect(a.commit(first, 3), core.ErrStaleMember)
	d.expect(a.commit(first, 0), nil)
}

func TestEpochs(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a", "t"), d.client("b", "t")
	a.beat()
	b.beat()
	stale := *a
	a.beat()
	missed := *a
	a.beat()
	d.expect(missed.brief(), core.ErrFencedMember)
	d.expect(missed.beat(), "t01")
	d.expect(stale.beat(), core.ErrFencedMember) // it owns what it has released
	a.Epoch++
	d.expect(a.beat(), core.ErrFencedMember)
}

func TestTimeouts(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a", "t"), d.client("b", "t")
	a.beat()
	b.beat()
	d.expect(a.brief(), "t01")
	d.advance(rebalanceTimeout - 1)
	d.expect(a.brief(), "t01")
	d.advance(1)
	d.expect(a.brief(), core.ErrUnknownMember)
	d.expect(b.beat(), "t0123")
	d.advance(sessionTimeout)
	d.expect(d.g.Summary().State, core.GroupEmpty)
	d.expect(d.g.NextTick(), time.Time{})
	d.failOver()
	d.expect(d.g.Bytes(), 0)
}

func TestStaticMember(t *testing.T) {
	d := newDriver(t)
	a, b, next := d.client("a", "t"), d.client("b", "t"), d.client("z", "t")
	a.InstanceID, next.InstanceID = "i", "i"
	d.settle(a, b)
	epoch := d.g.Epoch()
	d.expect(next.beat(), core.ErrUnreleasedInstance)
	a.leave(core.LeaveTemporarily)
	d.expect(a.beat(), core.ErrFencedMember)
	d.failOver()
	d.expect(d.settle(next, b), "t01;t23;")
	d.expect(d.g.Epoch(), epoch)
	d.expect(a.beat(), core.ErrFencedInstance)
	d.expect(d.g.Leave([]core.KafkaIdentity{{InstanceID: "i"}})[0], nil)
	d.expect(b.beat(), "t0123")
}

func TestTopicChanges(t *testing.T) {
	d := newDriver(t)
	a := d.client("a", "t", "u")
	expect := func(want string) {
		t.Helper()
		d.advance(refreshInterval)
		d.expect(d.settle(a), want+";")
	}
	expect("t0123")
	d.setTopic("u", 2)
	expect("t0123 u01")
	d.setTopic("u", 1) // a catalog that is behind
	delete(d.topics, "t")
	expect("t0123 u01")
	d.deleted = uuid.UUID{'t'}
	expect("u01")
	d.maxBytes = d.g.Bytes()
	d.setTopic("u", 3)
	expect("u01")
	d.expect(d.client("b", "u").beat(), core.ErrGroupFull)
	d.maxBytes *= 2
	expect("u012")
}

func TestRangeAssignorCoPartitions(t *testing.T) {
	d := newDriver(t)
	d.setTopic("u", 4)
	a, b, c := d.client("a", "t", "u"), d.client("b", "t", "u"), d.client("c", "t", "u")
	a.Assignor, c.InstanceID = Range, "i"
	d.expect(d.settle(a, b, c), "t2 u2;t3 u3;t01 u01;")
}

// TestK6TargetsAreBalancedAndSticky changes the members of random groups.
func TestK6TargetsAreBalancedAndSticky(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			d, rng, alike := newDriver(t), rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
			names, total := []string{"t", "u", "v"}, 0
			for _, name := range names {
				d.setTopic(name, 1+rng.IntN(12))
				total += d.topics[name].Partitions
			}
			var clients []*client
			for i := range 6 {
				c := d.client(fmt.Sprint(rng.Int()), names...)
				if !alike {
					c.Topics = names[rng.IntN(3):]
				}
				c.beat()
				for _, mb := range d.g.members {
					if _, gained := mb.target.split(mb.Assigned); alike && mb.ID != c.MemberID && len(gained) > 0 {
						t.Fatalf("a join moves %v between other members", gained)
					}
				}
				clients = append(clients, c)
				before, epoch := d.settle(clients...), d.g.Epoch()
				for p, owner := range d.g.owners {
					for _, other := range d.g.members {
						if slices.Contains(other.Topics, string(p.topicID[0])) && len(owner.Assigned) > len(other.Assigned)+1 {
							t.Fatalf("unbalanced: %s", before)
						}
					}
				}
				if alike {
					d.expect(len(d.g.owners), total)
				}
				if i%2 == 1 {
					d.failOver()
					d.expect(d.settle(clients...), before)
					d.expect(d.g.Epoch(), epoch)
				}
			}
		})
	}
}

func TestRepeatedBatchLeavesOneOwner(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a", "t"), d.client("b", "t")
	a.beat()
	d.advance(sessionTimeout)
	d.expect(b.beat(), "t0123")
	d.log = append(d.log, d.log[0]) // restores a
	d.failOver()
	d.expect(b.brief(), "")
}

func TestK6MembersWithOnePatternChangeTogether(t *testing.T) {
	for _, assignor := range []string{Uniform, Range} {
		for _, event := range []string{"a new topic", "a new ACL"} {
			d, allowed := newDriver(t), event != "a new ACL"
			d.setTopic("t", 12)
			if !allowed {
				d.setTopic("u", 12)
			}
			var clients []*client
			for i := range 6 {
				c := d.client(fmt.Sprint(i))
				c.Regex, c.Assignor, c.MayDescribe = new(".*"), assignor, func(topic string) bool { return topic == "t" || allowed }
				clients = append(clients, c)
			}
			d.settle(clients...)
			d.setTopic("u", 12)
			allowed = true
			for _, c := range slices.Concat(clients, clients) {
				before := grantsOf(c.Owned)
				c.beat()
				if _, lost := before.split(grantsOf(c.Owned)); len(lost) > 0 || len(grantsOf(c.Owned)) != 4 {
					t.Fatalf("%s, %s: member %s lost %v and has %v", assignor, event, c.MemberID, lost.ByTopic(), c.Owned)
				}
			}
			bytes := d.g.Bytes()
			d.failOver()
			d.expect(d.g.Bytes(), bytes)
		}
	}
}

func TestSharedMatchesRespectACLs(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("a"), d.client("b")
	a.Regex, b.Regex, b.MayDescribe = new(".*"), new(".*"), func(topic string) bool { return topic == "t" }
	d.settle(a, b)
	d.setTopic("u", 4)
	a.beat()
	d.expect(fmt.Sprint(d.g.members["b"].Matched), "[t]")
}
