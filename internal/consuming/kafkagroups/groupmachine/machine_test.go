package groupmachine

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	sessionTimeout   = 30 * time.Second
	rebalanceTimeout = 10 * time.Second
)

var (
	errWaiting = errors.New("no response yet")
	outsider   = core.KafkaSession{Group: "g", Generation: -1}
	orders     = Partition{Topic: "orders"}
)

// driver runs a Machine on a log in memory, with the group "g".
type driver struct {
	*testing.T
	m       *Machine
	now     time.Time
	log     [][]byte
	stalled bool // nothing is written
	deleted bool // all topics
	ids     int

	principal  string // of all requests
	members    *fair.Pool
	maxBytes   int
	rejections int
}

func newDriver(t *testing.T) *driver {
	d := &driver{T: t, now: time.UnixMilli(1_000_000), members: fair.NewPool("members", 1<<15), maxBytes: 1 << 16}
	d.failOver()
	return d
}

func (d *driver) failOver() {
	if d.m != nil {
		d.m.Close(topology.ErrNotLeader)
	}
	d.m = New(Config{
		NewID:        func() string { d.ids++; return fmt.Sprint(d.ids) },
		TopicDeleted: func(uuid.UUID) bool { return d.deleted },
		LookUpTopic: func(name string) (consumergroup.Topic, bool) {
			return consumergroup.Topic{Name: name, Partitions: 2}, true
		},
		InitialDelay: time.Second, SnapshotBytes: 4096, MaxBytes: d.maxBytes, Members: d.members,
		Rejected: func(Pool, string) { d.rejections++ },
	})
	for _, r := range d.log {
		d.expect(d.m.Apply(r), nil)
	}
	d.m.Start(d.now)
}

func (d *driver) advance(by time.Duration) {
	d.now = d.now.Add(by)
	if d.m.Tick(d.now); d.stalled {
		return
	}
	b := d.m.log.Unwritten()
	if d.log = append(d.log, b.Records...); b.Snapshot > 0 {
		d.log = b.Records[b.Snapshot:]
	}
	d.m.log.Written(b)
}

func (d *driver) expect(got, want any) {
	d.Helper()
	if got != want {
		d.Fatalf("got %v, want %v", got, want)
	}
}

type result[T any] struct {
	value T
	err   error
}

func call[T any](d *driver, submit func(Reply[T])) *result[T] {
	r := &result[T]{err: errWaiting}
	submit(func(value T, err error) {
		d.expect(r.err, errWaiting)
		*r = result[T]{value, err}
	})
	d.advance(0)
	return r
}

// client is a member, with the response to its latest join.
type client struct {
	*result[core.KafkaJoined]
	d       *driver
	request core.KafkaJoin
}

func (d *driver) client(instance string, protocols ...string) *client {
	r := core.KafkaJoin{Group: "g", ProtocolType: "connect", SessionTimeout: sessionTimeout, RebalanceTimeout: rebalanceTimeout}
	r.InstanceID = instance
	for _, name := range protocols {
		r.Protocols = append(r.Protocols, core.KafkaProtocol{Name: name})
	}
	return &client{&result[core.KafkaJoined]{}, d, r}
}

func (c *client) join() *client {
	c.request.MemberID = c.value.MemberID
	c.result = call(c.d, func(r Reply[core.KafkaJoined]) { c.d.m.Join(c.d.now, c.d.principal, c.request, r) })
	return c
}

func (c *client) session() core.KafkaSession {
	return core.KafkaSession{Group: "g", Generation: c.value.Generation, KafkaIdentity: core.KafkaIdentity{MemberID: c.value.MemberID, InstanceID: c.request.InstanceID}}
}

func (c *client) sync(assignment string) *result[core.KafkaSynced] {
	req := core.KafkaSync{KafkaSession: c.session(), Assignments: map[string][]byte{}}
	for _, m := range c.value.Members {
		req.Assignments[m.MemberID] = []byte(assignment)
	}
	return call(c.d, func(r Reply[core.KafkaSynced]) { c.d.m.Sync(c.d.now, c.d.principal, req, r) })
}

func (c *client) heartbeat() error {
	return call(c.d, func(r Reply[struct{}]) { c.d.m.Heartbeat(c.d.now, c.session(), r) }).err
}

func (d *driver) commit(s core.KafkaSession, offset topology.Offset) *result[map[Partition]bool] {
	return d.commitAll(s, Offset{Partition: orders, Offset: offset})
}

func (d *driver) commitAll(s core.KafkaSession, offsets ...Offset) *result[map[Partition]bool] {
	return call(d, func(r Reply[map[Partition]bool]) { d.m.Commit(d.now, d.principal, s, offsets, r) })
}

func (d *driver) fetch() *result[[]Fetched] {
	return call(d, func(r Reply[[]Fetched]) { d.m.Fetch(core.KafkaOffsetQuery{Group: "g"}, []Partition{orders}, r) })
}

// stablePair forms generation 1 with the assignment "first".
func (d *driver) stablePair(leaderInstance, followerInstance string) (leader, follower *client) {
	leader, follower = d.client(leaderInstance, "range").join(), d.client(followerInstance, "range").join()
	d.advance(time.Second)
	waiting := follower.sync("")
	d.expect(waiting.err, errWaiting)
	d.expect(leader.sync("first").err, nil)
	d.expect(string(waiting.value.Assignment), "first")
	return leader, follower
}

func TestRebalance(t *testing.T) {
	d := newDriver(t)
	a, b := d.stablePair("", "")
	d.expect(string(a.sync("second").value.Assignment), "first")
	d.expect(b.join().value.Generation, int32(1)) // unchanged, so no rebalance
	d.expect(d.commit(outsider, 1).err, core.ErrUnknownMember)

	b.request.Protocols[0].Metadata = []byte("a cooperative member has revoked partitions")
	d.expect(b.join().err, errWaiting)
	d.expect(a.heartbeat(), core.ErrRebalancing)
	d.expect(a.sync("").err, core.ErrRebalancing)
	old := a.session()
	d.expect(d.commit(old, 1).err, nil)
	d.expect(len(a.join().value.Members), 2)
	d.expect(a.heartbeat(), nil)
	d.expect(d.commit(old, 2).err, core.ErrIllegalGeneration)
	d.expect(d.commit(a.session(), 2).err, core.ErrRebalancing)

	waiting := b.sync("")
	d.client("", "range").join()
	d.expect(waiting.err, core.ErrRebalancing)
}

func TestProtocolElection(t *testing.T) {
	d := newDriver(t)
	a := d.client("", "range", "sticky").join()
	d.client("", "custom", "sticky", "range").join()
	d.client("", "sticky", "range").join()
	d.expect(d.client("", "custom").join().err, core.ErrInconsistentProtocol)
	d.advance(time.Second)
	d.expect(a.value.Protocol, "sticky")
}

func TestRejectedJoinsLeaveNothing(t *testing.T) {
	for want, edit := range map[error]func(*client){
		core.ErrSessionTimeout:       func(c *client) { c.request.SessionTimeout = time.Second - 1 },
		core.ErrUnknownMember:        func(c *client) { c.value.MemberID = "stranger" },
		core.ErrInconsistentProtocol: func(c *client) { c.request.Protocols = nil },
		core.ErrGroupFull:            func(c *client) { c.request.Protocols[0].Metadata = make([]byte, 1<<16) },
		topology.ErrInvalid:          func(c *client) { c.request.InstanceID = "\xff" },
	} {
		d := newDriver(t)
		c := d.client("", "range")
		if edit(c); !errors.Is(c.join().err, want) || d.m.bytes != 0 {
			t.Errorf("got %v and %d bytes of state, want %v", c.err, d.m.bytes, want)
		}
	}
}

func TestRebalanceWaitsForInvitedMember(t *testing.T) {
	d := newDriver(t)
	a, b := d.client("", "range").join(), d.client("", "range")
	b.request.RequireMemberID = true
	d.expect(b.join().err, core.ErrMemberIDRequired)
	d.advance(time.Second)
	b.join()
	d.expect(len(a.value.Members), 2)
}

func TestTimeouts(t *testing.T) {
	d := newDriver(t)
	a, b := d.stablePair("", "")
	a.join()
	d.advance(rebalanceTimeout) // b does not join
	d.expect(b.heartbeat(), core.ErrUnknownMember)
	d.expect(a.heartbeat(), nil)
	d.advance(rebalanceTimeout) // a does not sync
	d.expect(a.heartbeat(), core.ErrUnknownMember)

	a, b = d.stablePair("", "")
	d.advance(sessionTimeout - 1)
	d.expect(a.heartbeat(), nil)
	d.advance(1)
	d.expect(b.heartbeat(), core.ErrUnknownMember)
	d.expect(a.heartbeat(), core.ErrRebalancing)
	d.advance(sessionTimeout)
	d.expect(d.m.NextTick(), time.Time{})
}

func TestStaticMembership(t *testing.T) {
	d := newDriver(t)
	old, b := d.stablePair("a", "b")
	d.expect(d.client("a", "range").join().value.Leader, old.value.MemberID)
	a := d.client("a", "range")
	a.request.CanSkipAssignment = true
	d.expect(a.join().value.SkipAssignment, true)
	d.failOver()
	d.expect(string(a.sync("").value.Assignment), "first")
	d.expect(b.heartbeat(), nil)
	d.expect(d.commit(old.session(), 1).err, core.ErrFencedInstance)

	a.join()
	d.advance(rebalanceTimeout)
	d.expect(len(a.value.Members), 2) // b is absent, but keeps its place
	left := call(d, func(r Reply[[]error]) {
		d.m.Leave(d.now, "g", []core.KafkaIdentity{{InstanceID: "b"}, {InstanceID: "c"}, old.session().KafkaIdentity}, r)
	})
	d.expect([3]error(left.value), [3]error{nil, core.ErrUnknownMember, core.ErrFencedInstance})
	d.expect(len(a.join().value.Members), 1)
}

func TestK2ResponsesWaitForTheLog(t *testing.T) {
	d := newDriver(t)
	d.commit(outsider, 1)
	d.stalled = true
	commit, repeat, fetch := d.commit(outsider, 2), d.commit(outsider, 2), d.fetch()
	d.failOver()
	for _, err := range []error{commit.err, repeat.err, fetch.err} {
		d.expect(err, topology.ErrNotLeader)
	}
	d.expect(d.fetch().value[0].Offset, topology.Offset(1))
}

func TestK3GenerationIsNeverReused(t *testing.T) {
	d := newDriver(t)
	a, b := d.stablePair("", "")
	a.join()
	d.expect(b.join().value.Generation, int32(2))
	d.failOver()
	d.expect(a.sync("late").err, core.ErrRebalancing)
	a.join()
	d.expect(b.join().value.Generation, int32(3))
}

func TestGenerationWraps(t *testing.T) {
	d := newDriver(t)
	a, b := d.stablePair("", "")
	d.m.groups["g"].Generation = math.MaxInt32 - 1
	for _, want := range []int32{math.MaxInt32, 1} {
		a.join()
		d.expect(b.join().value.Generation, want)
		d.expect(a.sync("assignment").err, nil)
		d.expect(d.commit(a.session(), 1).err, nil)
	}
}

func TestK4OffsetsEndWithTheirTopic(t *testing.T) {
	d := newDriver(t)
	d.commit(outsider, 1)
	d.deleted = true
	d.expect(d.fetch().value[0].Offset, topology.Offset(-1))
	d.m.Sweep(d.now.Add(time.Hour), time.Time{})
	d.expect(d.m.bytes, 0)
}

func TestRetention(t *testing.T) {
	d := newDriver(t)
	a, _ := d.stablePair("", "")
	d.commit(a.session(), 1)
	d.m.Sweep(d.now, d.now.Add(time.Hour)) // has members
	d.advance(time.Hour)
	d.m.Sweep(d.now, d.now) // had members until now
	d.expect(d.m.Has("g"), true)
	d.advance(time.Hour)
	d.m.Sweep(d.now, d.now)
	d.expect(d.m.bytes, 0)
}

func TestLogAndMemoryAreBounded(t *testing.T) {
	d := newDriver(t)
	for offset := range topology.Offset(500) {
		d.commit(outsider, offset)
		d.expect(len(bytes.Join(d.log, nil)) <= d.m.cfg.SnapshotBytes, true)
	}
	for i := 0; d.commit(core.KafkaSession{Group: fmt.Sprint(i), Generation: -1}, 1).value == nil; i++ {
		d.expect(int64(d.m.bytes) <= fair.Bound(int64(d.maxBytes)), true)
	}
	d.expect(len(d.commit(outsider, 500).value), 0) // existing groups continue
	d.stalled = true
	d.expect(d.commit(outsider, 500).err, nil) // a repeated offset needs no write
}

func TestStoredFormat(t *testing.T) {
	d := newDriver(t)
	d.log = [][]byte{
		[]byte(`{"group":"g","membership":{"state":"Stable","generation":4,"protocolType":"consumer","protocol":"range","leader":"m","members":[` +
			`{"id":"m","instanceId":"i","clientId":"c","clientHost":"/h","sessionTimeout":6000000000,"rebalanceTimeout":7000000000,` +
			`"protocols":[{"name":"range","metadata":"AQ=="}],"assignment":"Ag==","joined":5}],"updated":6}}`),
		[]byte(`{"group":"g","offsets":[{"topic":"orders","partition":1,"topicId":"00000000-0000-0000-0000-000000000001",` +
			`"offset":2,"leaderEpoch":3,"metadata":"BA==","time":5,"end":6}]}`),
	}
	d.failOver()
	d.m.log = journal.New(0, d.m.snapshot)
	d.m.write(record{Group: "x", Removed: []Partition{orders}, Deleted: true})
	want := fmt.Sprintf(`[{"group":"x","removed":[{"topic":"orders","partition":0}],"deleted":true} %s %s]`, d.log[0], d.log[1])
	d.expect(fmt.Sprintf("%s", d.m.log.Unwritten().Records), want)
}
