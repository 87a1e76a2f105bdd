package deliveries

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

const partitions = 3

// model plays a leader, its offset store and three clients. It knows what each client has processed.
type model struct {
	t     *testing.T
	rng   *rand.Rand
	trace []string

	topic    *Topic
	now      time.Time
	version  topology.Version
	leaseErr error
	logs     [partitions]partition
	clients  [3]*client
}

type partition struct {
	isRecord []bool // by offset; a marker or a removed record is not
	done     []bool // by offset: a client has acknowledged it, or a seek has passed it
	owner    int
	ready    bool

	stored, durable storedState
	hold            *offsets.Hold
	held            []*record
}

type storedState struct {
	committed topology.Offset
	retries   map[topology.Offset]*offsets.Retry
}

func (s storedState) clone() storedState { return storedState{s.committed, maps.Clone(s.retries)} }

// client has the responses that have reached a consumer, and that it still means to acknowledge.
type client struct {
	*Consumer
	polls    uint64
	received []received
}

type received struct {
	id      string
	records []*record
}

type record struct {
	core.PartitionOffset
	isRetry bool
	void    bool // an acknowledgement does not cover it: it was nacked, released, or precedes a seek
}

func (m *model) Lease(token.Token) (topology.Version, error) { return m.version, m.leaseErr }
func (m *model) HasHold(p topology.Partition) bool           { return m.logs[p].hold != nil }
func (m *model) MarkReady(p topology.Partition)              { m.logs[p].ready = true }
func (m *model) WakeOwner(topology.Partition)                {}

func (m *model) Stored(p topology.Partition) (topology.Offset, bool) {
	return m.logs[p].stored.committed, true
}

// Whatever is lost, declined, nacked, moved or held, the committed offset passes no record that is
// neither acknowledged nor awaiting a retry (D1, D2, D7, H1, F14.2, F14.5). Once the faults end, every
// record is delivered and committed, although polls read only the partitions that the machine has marked.
func TestNothingIsSkipped(t *testing.T) {
	for seed := range uint64(2000) {
		m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1, 0), version: 1}
		m.logf("seed %d", seed)
		m.topic = NewTopic("t", m)
		m.topic.Grow(partitions)
		for i := range m.clients {
			m.clients[i] = m.newClient()
		}
		for p := range m.logs {
			m.logs[p].stored.retries = map[topology.Offset]*offsets.Retry{}
		}
		m.flush()
		prefetchesOnly := seed%10 == 0 // until responses are merged
		for i := range 250 {
			if prefetchesOnly && i < 2*MaxPrefetched {
				m.produce(0)
				m.read(0, false)
			} else {
				m.step(true)
			}
			m.check()
		}
		m.drain()
	}
}

func (m *model) logf(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) require(ok bool, what string, p topology.Partition) {
	if !ok {
		m.t.Fatalf("partition %d: expected that %s\n%s", p, what, strings.Join(m.trace, "\n"))
	}
}

func (m *model) newClient() *client {
	return &client{Consumer: NewConsumer(fmt.Sprint("0.", len(m.trace)), []*Topic{m.topic})}
}

// step does one random thing. A step that runs during a poll is no poll.
func (m *model) step(mayPoll bool) {
	i := m.rng.IntN(len(m.clients))
	c := m.clients[i]
	p := topology.Partition(m.rng.IntN(partitions))
	switch n := m.rng.IntN(100); {
	case n < 20:
		m.produce(p)
	case n < 55 && mayPoll:
		m.poll(i)
	case n < 80 && len(c.received) > 0:
		m.settle(c, m.rng.IntN(len(c.received)))
	case n < 80:
	case n < 84:
		m.rebalance(p, i)
	case n < 86 && mayPoll:
		m.leave(i)
	case n < 88:
		m.seek(p)
	case n < 90:
		m.failOver()
	case n < 92:
		m.leaseErr = []error{nil, nil, nil, topology.ErrUnavailable}[m.rng.IntN(4)]
		m.logf("lease: %v", m.leaseErr)
	case n < 94:
		m.now = m.now.Add(HandoverTimeout / 2)
	case n < 96:
		m.flush()
	default:
		m.resolve(p, m.rng.IntN(2) == 0)
	}
}

func (m *model) produce(p topology.Partition) {
	l := &m.logs[p]
	for range 1 + m.rng.IntN(3) {
		l.isRecord = append(l.isRecord, m.rng.IntN(6) > 0)
		l.done = append(l.done, false)
	}
	l.ready = true
}

// write applies a commit as package offsets does.
func (m *model) write(w Write) {
	l := &m.logs[w.Partition]
	m.require(l.hold == nil, "nothing is committed during a hold", w.Partition)
	if w.IsRetry {
		m.require(l.done[w.Offset], "only an acknowledged retry is settled", w.Partition)
		l.stored.retries[w.Offset] = &offsets.Retry{Offset: w.Offset, Done: true}
	} else {
		m.require(w.Offset > l.stored.committed, "a commit moves forward", w.Partition)
		l.stored.committed = w.Offset
	}
	maps.DeleteFunc(l.stored.retries, func(at topology.Offset, r *offsets.Retry) bool { return r.Done && at < l.stored.committed })
}

func (m *model) flush() {
	for p := range m.logs {
		m.logs[p].durable = m.logs[p].stored.clone()
	}
}

// poll may acknowledge a response, may decline the others, and reads.
func (m *model) poll(i int) {
	c := m.clients[i]
	if len(c.received) > 0 && m.rng.IntN(2) == 0 {
		m.commit(c, m.rng.IntN(len(c.received)))
	}
	if m.rng.IntN(4) == 0 {
		c.received = nil
	}
	m.read(i, true)
}

func (m *model) read(i int, mayFail bool) (hasRecords bool) {
	c := m.clients[i]
	var newest uint64
	if len(c.received) > 0 {
		newest = c.NumberOf(c.received[len(c.received)-1].id)
	}
	c.KeepUpTo(newest)
	c.polls++
	r := &Response{ID: c.PollID(c.polls), Number: c.polls}
	got := received{id: r.ID}
	for p := range topology.Partition(partitions) {
		got.records = append(got.records, m.readPartition(i, p, r, mayFail)...)
	}
	if len(r.Deliveries) == 0 {
		return false
	}
	c.Open(r)
	switch fate := m.rng.IntN(10); {
	case mayFail && fate == 0:
		m.logf("the write of %s fails", r.ID)
		c.Abandon(r)
	case mayFail && fate == 1:
		m.logf("%s is lost", r.ID)
	default:
		c.received = append(c.received, got)
	}
	return true
}

func (m *model) readPartition(i int, p topology.Partition, r *Response, mayFail bool) (records []*record) {
	c, l := m.clients[i], &m.logs[p]
	isCandidate := l.ready || m.topic.Unsettled()[0]&(1<<p) != 0
	if l.owner != i || !isCandidate || m.leaseErr != nil {
		return nil
	}
	cursor := m.topic.Readable(p, 0, m.version, m.now)
	if cursor == nil {
		return nil
	}
	m.require(l.hold == nil, "nothing is delivered during a hold", p)
	claim, ok := c.Claim(cursor, l.ready)
	if !ok {
		return nil
	}
	read := Read{Next: claim.From, Excluded: slices.Sorted(maps.Keys(l.stored.retries))}
	for _, at := range read.Excluded {
		if retry := l.stored.retries[at]; !retry.Done && !claim.IsUnsettledRetry(at) {
			read.Retries = append(read.Retries, ReadRetry{Retry: retry})
			records = append(records, &record{PartitionOffset: core.PartitionOffset{Topic: "t", Partition: p, Offset: at}, isRetry: true})
		}
	}
	for limit := 1 + m.rng.IntN(4); int(read.Next) < len(l.isRecord) && read.Records < limit; read.Next++ {
		if l.isRecord[read.Next] && l.stored.retries[read.Next] == nil {
			read.Records++
			records = append(records, &record{PartitionOffset: core.PartitionOffset{Topic: "t", Partition: p, Offset: read.Next}})
		}
	}
	l.ready = int(read.Next) < len(l.isRecord)

	version := m.version
	if mayFail && m.rng.IntN(5) == 0 {
		m.step(false) // the leader reads without its lock
	}
	isFenced := m.version != version || (l.hold != nil && read.Records == 0) // the store would reject its writes
	if isFenced || l.owner != i || claim.IsRevoked() || claim.LeavesGap() {
		l.ready = true
		return nil
	}
	progress := c.Deliver(r, &claim, &read, m.write)
	m.logf("%s reads %d from %d to %d, and %d retries: %d", r.ID, p, claim.From, read.Next, len(read.Retries), progress)
	return records
}

// settle does something with the nth response of c.
func (m *model) settle(c *client, n int) {
	id := c.received[n].id
	rec := c.received[n].records[m.rng.IntN(len(c.received[n].records))]
	end := rec.PartitionOffset
	end.Offset++
	isBelowEnd := func(r *record) bool { return r.Partition == end.Partition && r.Offset < end.Offset }
	switch m.rng.IntN(8) {
	case 0, 1:
		m.commit(c, n)
		m.flush()
	case 2:
		m.acknowledge(c.records(n, isBelowEnd))
		err := c.CommitPart(c.FindContaining(id), core.PartialCommit{Offsets: []core.PartitionOffset{end}}, m.write)
		m.logf("%s is committed up to %v: %v", id, end, err)
	case 3, 4:
		m.nack(c, n, rec)
	case 5:
		err := c.ReleaseFrom([]core.PartitionOffset{rec.PartitionOffset})
		m.logf("%s releases from %v: %v", id, rec, err)
		if err == nil {
			void(c.records(len(c.received)-1, func(r *record) bool { return r.Partition == rec.Partition && r.Offset >= rec.Offset && !r.isRetry }))
		}
	case 6:
		holds, err := c.Hold(id)
		m.place(holds, err, c.records(n, nil))
	case 7:
		holds, err := c.HoldPart(id, end)
		m.place(holds, err, c.records(n, isBelowEnd))
	}
}

// records returns the records up to the nth response that match, which may be nil.
func (c *client) records(n int, match func(*record) bool) (list []*record) {
	for _, r := range c.received[:n+1] {
		for _, rec := range r.records {
			if match == nil || match(rec) {
				list = append(list, rec)
			}
		}
	}
	return list
}

func void(records []*record) {
	for _, rec := range records {
		rec.void = true
	}
}

func (m *model) acknowledge(records []*record) {
	for _, rec := range records {
		if !rec.void {
			m.logs[rec.Partition].done[rec.Offset] = true
		}
	}
}

func (m *model) commit(c *client, n int) {
	m.acknowledge(c.records(n, nil))
	id := c.received[n].id
	_, rejected, err := c.Commit(c.Find(id), offsets.ByCommit, m.write)
	m.logf("%s is committed without %v: %v", id, rejected, err)
	c.received = c.received[n+1:]
}

func (m *model) nack(c *client, n int, rec *record) {
	found, err := c.FindRecord(c.FindContaining(c.received[n].id), rec.PartitionOffset)
	m.logf("%s nacks %v: %v", c.received[n].id, rec, err)
	if err != nil {
		return
	}
	found.Nack()
	l := &m.logs[rec.Partition]
	l.stored.retries[rec.Offset] = &offsets.Retry{Offset: rec.Offset}
	l.ready = true
	l.done[rec.Offset] = false
	void(c.records(n, func(r *record) bool { return r.PartitionOffset == rec.PartitionOffset }))
	m.flush()
}

func (m *model) place(holds map[core.PartitionName]offsets.Hold, err error, records []*record) {
	m.logf("a transaction holds %v: %v", holds, err)
	for name, hold := range holds {
		l := &m.logs[name.Partition]
		m.require(l.hold == nil, "a partition has one hold", name.Partition)
		l.hold = &hold
		l.held = nil
		for _, rec := range records {
			if rec.Partition == name.Partition {
				l.held = append(l.held, new(*rec)) // a later release does not concern the transaction
			}
		}
	}
	m.flush()
}

func (m *model) resolve(p topology.Partition, commit bool) {
	l := &m.logs[p]
	hold := l.hold
	if hold == nil {
		return
	}
	m.logf("the hold on %d commits: %v", p, commit)
	l.hold = nil
	name := core.PartitionName{Topic: "t", Partition: p}
	if commit {
		m.acknowledge(l.held)
		for _, at := range hold.Retries {
			m.write(Write{PartitionName: name, IsRetry: true, Offset: at})
		}
		if hold.Offset > l.stored.committed {
			m.write(Write{PartitionName: name, Offset: hold.Offset})
		}
	}
	m.topic.Resolve(p, hold, commit)
	m.flush()
}

// needAcks counts the open responses that have something left to commit.
func (m *model) needAcks() (n int) {
	for _, c := range m.clients {
		for _, r := range c.Responses() {
			if r.NeedsAck() {
				n++
			}
		}
	}
	return n
}

func (m *model) rebalance(p topology.Partition, owner int) {
	m.logf("%d is assigned to client %d", p, owner)
	before := m.needAcks()
	m.topic.Rebalance(func(q topology.Partition) bool { return q == p && m.logs[p].owner != owner }, m.now)
	m.logs[p].owner = owner
	m.require(m.needAcks() == before, "a rebalance revokes nothing", p)
}

// leave ends a session by a goodbye or a crash, and starts another.
func (m *model) leave(i int) {
	c := m.clients[i]
	m.logf("client %d leaves", i)
	if m.rng.IntN(2) == 0 {
		c.Fail(func(at core.PartitionName) []topology.Offset {
			return slices.Sorted(maps.Keys(m.logs[at.Partition].stored.retries))
		})
	}
	c.ReleaseAll()
	m.clients[i] = m.newClient()
}

func (m *model) seek(p topology.Partition) {
	l := &m.logs[p]
	if l.hold != nil {
		return
	}
	to := m.rng.IntN(len(l.done) + 1)
	m.logf("seek on %d to %d", p, to)
	for at := range l.done {
		l.done[at] = at < to
	}
	for _, c := range m.clients {
		void(c.records(len(c.received)-1, func(r *record) bool { return r.Partition == p }))
	}
	l.stored = storedState{committed: topology.Offset(to), retries: map[topology.Offset]*offsets.Retry{}}
	m.topic.Seek(p, l.stored.committed)
	m.flush()
}

// failOver starts a generation, which has only what was durable. The same broker leads it, which is the
// harder case, because the old cursors and responses are still there.
func (m *model) failOver() {
	m.version++
	m.logf("generation %d", m.version)
	for p := range m.logs {
		m.logs[p].stored = m.logs[p].durable.clone()
		m.logs[p].ready = true
	}
}

// check verifies the delivery contract, and the invariants that the fields state.
func (m *model) check() {
	for p := range topology.Partition(partitions) {
		l := &m.logs[p]
		for at := range l.stored.committed {
			retry := l.stored.retries[at]
			awaitsRetry := retry != nil && !retry.Done
			m.require(l.done[at] || !l.isRecord[at] || awaitsRetry, "the committed offset passes only what is done", p)
		}
		c := m.topic.Cursor(p)
		if c == nil {
			continue
		}
		isMarked := m.topic.unsettled[0]&(1<<p) != 0
		m.require(c.committed <= c.next, "committed <= next", p)
		m.require(c.Version != m.version || c.committed == l.stored.committed, "the store has every commit", p)
		m.require(isMarked != c.isSettled(), "exactly the unsettled cursors are marked", p)
		m.require(c.isSettled() || c.reader != nil, "an unsettled cursor has a reader", p)
		m.require(!c.isSettled() || c.handoverBy.IsZero(), "a settled cursor is not in handover", p)
	}
	for _, c := range m.clients {
		m.require(len(c.open) <= MaxPrefetched+1, "open responses are bounded", 0)
		for _, r := range c.open {
			for _, d := range r.Deliveries {
				if d.needsAck() {
					m.require(d.Cursor.reader == c.Consumer, "one consumer has a partition's records", d.Cursor.Partition)
					m.require(d.retry != nil || d.to <= d.Cursor.next, "a run ends at or before next", d.Cursor.Partition)
				}
			}
		}
	}
}

// drain gives all partitions to a new client. The others hang, and so never release their records.
func (m *model) drain() {
	m.leaseErr = nil
	m.leave(0)
	for p := range topology.Partition(partitions) {
		m.resolve(p, m.rng.IntN(2) == 0)
		m.rebalance(p, 0)
	}
	m.now = m.now.Add(HandoverTimeout)
	for m.read(0, false) {
		m.commit(m.clients[0], 0)
		m.check()
	}
	for p := range topology.Partition(partitions) {
		l := &m.logs[p]
		m.require(int(l.stored.committed) == len(l.done), "everything is committed", p)
		m.require(len(l.stored.retries) == 0, "no retry is left", p)
	}
}
