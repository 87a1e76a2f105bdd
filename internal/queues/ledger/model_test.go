package ledger

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// fate is what workers can know of one record. A request whose response was lost may have had its effect.
type fate struct {
	ended       bool // an ack or a cancel may have been applied, or a letter was written
	mayBeAcked  bool
	acked       bool // and that was confirmed
	canceled    bool // confirmed, and not retried since
	replaced    bool // a response has shown that
	reported    bool // a worker has sent a verdict or begun a transaction since its last delivery
	retries     int
	leasedUntil time.Time
	lease       uint64
}

type model struct {
	*world
	r      *rand.Rand
	fates  []fate
	open   []delivery
	holds  map[string]delivery
	newest map[uint64]topology.Offset // delivered, by key

	keyFloor topology.Offset // the highest that other partitions may have relied on

	revived int64 // canceled jobs that were retried, and so count twice
}

// onConfirm calls fn when the client learns the outcome of the last operation.
func (m *model) onConfirm(fn func()) {
	journal.Hold(m.m.Journal(), func(_ struct{}, err error) {
		if err == nil {
			fn()
		}
	})(struct{}{}, nil)
}

func (m *model) receiveSome() {
	p, at := m.prepare(1+m.r.IntN(8), 1+m.r.IntN(20)), m.now
	if m.r.IntN(4) == 0 { // while the driver reads
		m.settleOne()
	}
	list := m.lease(p, false)
	for _, d := range list {
		f, r := &m.fates[d.Offset], m.records[d.Offset]
		f.reported = false
		m.check(!f.acked, fmt.Sprint("delivered after its confirmed ack: ", d))
		m.check(!f.canceled, fmt.Sprint("delivered after its confirmed cancel: ", d))
		m.check(!at.Before(f.leasedUntil), fmt.Sprint("delivered within a lease: ", d))
		isDue := at.UnixMilli() >= r.Since || f.retries > 0
		m.check(isDue && d.count <= m.q().MaxDeliveries, fmt.Sprint("delivered early or too often: ", d))
		isLeased := func(other Seen) bool {
			f := &m.fates[other.Offset]
			isRunning := !f.ended || f.canceled && !f.reported
			return other.Key == r.Key && isRunning && at.Before(f.leasedUntil)
		}
		m.check(r.Key == 0 || !slices.ContainsFunc(m.records, isLeased), fmt.Sprint("its key has a lease: ", d))
		overtaken := func(earlier Seen) bool { return earlier.Key == r.Key && !m.fates[earlier.Offset].ended }
		if m.q().RunsLatest() {
			m.check(!f.replaced, fmt.Sprint("delivered after it was shown as replaced: ", d))
		} else {
			m.check(r.Key == 0 || !slices.ContainsFunc(m.records[:d.Offset], overtaken), fmt.Sprint("overtook its key: ", d))
		}
		m.check(r.Key == 0 || d.Offset >= m.keyFloor || f.retries > 0, fmt.Sprint("delivered below the key floor: ", d))
		m.check(r.Key == 0 || d.Offset >= m.newest[r.Key], fmt.Sprint("delivered after a later record of its key: ", d))
	}
	m.onConfirm(func() {
		for _, d := range list {
			m.fates[d.Offset].leasedUntil, m.fates[d.Offset].lease = at.Add(30*time.Second), d.Lease
			m.open, m.newest[m.records[d.Offset].Key] = append(m.open, d), d.Offset
		}
	})
}

func (m *model) settleOne() {
	if len(m.open) == 0 {
		return
	}
	i, at := m.r.IntN(len(m.open)), m.now
	d := m.open[i]
	if m.r.IntN(4) > 0 { // otherwise it is used again
		m.open = slices.Delete(m.open, i, i+1)
	}
	f := func() *fate { return &m.fates[d.Offset] }
	const extension = 7
	n := m.r.IntN(10)
	f().reported = f().reported || n != extension
	switch {
	case n < 5:
		if m.q().current(d.Ref) != nil {
			f().ended = true
			f().mayBeAcked = true
		}
		if m.settle(d, core.VerdictAck) {
			m.onConfirm(func() { f().acked = true })
		}
	case n < extension:
		if m.settle(d, []core.Verdict{core.VerdictNack, core.VerdictNack, core.VerdictRelease, core.VerdictDead}[m.r.IntN(4)]) {
			m.endLease(d)
		}
	case n == extension:
		if m.settle(d, core.VerdictExtend) {
			m.onConfirm(func() {
				if f().lease == d.Lease {
					f().leasedUntil = at.Add(30 * time.Second)
				}
			})
		}
	default:
		if id := fmt.Sprint(d); m.q().Hold(id, []Ref{d.Ref}) {
			m.onConfirm(func() { m.holds[id], f().leasedUntil = d, at.Add(1000*time.Hour) })
		}
	}
}

// endLease also overrides the confirmations that are still on their way.
func (m *model) endLease(d delivery) {
	end := func() {
		if f := &m.fates[d.Offset]; f.lease == d.Lease {
			f.leasedUntil, f.lease = time.Time{}, 0
		}
	}
	end()
	m.onConfirm(func() { m.fates[d.Offset].leasedUntil = time.Time{} })
}

// resolveHolds commits some confirmed holds until that is confirmed, and releases the others.
func (m *model) resolveHolds() {
	m.write()
	for _, id := range m.q().Holds() {
		d, confirmed := m.holds[id]
		commit := confirmed && (d.Offset+topology.Offset(d.count))%3 > 0
		if m.q().Resolve(id, commit); commit {
			m.fates[d.Offset].ended = true
			m.fates[d.Offset].mayBeAcked = true
			m.onConfirm(func() { m.fates[d.Offset].acked = true })
		} else {
			_, _ = fmt.Sscanf(id, "{{%d %d}", &d.Offset, &d.Lease)
			m.fates[d.Offset].leasedUntil, m.fates[d.Offset].lease = time.Time{}, 0
		}
	}
}

// crash keeps any prefix of the batch in flight, possibly after a whole copy of it.
func (m *model) crash() {
	records := m.m.Journal().Unwritten().Records
	if m.r.IntN(3) == 0 {
		m.log = append(m.log, records...)
	}
	m.log = append(m.log, records[:m.r.IntN(len(records)+1)]...)
	m.load()
}

func (m *model) finishLetters(failure error) {
	for _, offset := range m.writeLetters(failure) {
		m.fates[offset].ended = true
	}
}

// checkAccounts checks that every record is in exactly one count.
func (m *model) checkAccounts() {
	s := m.status()
	excess := s.Acked + s.Dead + s.Canceled + s.Replaced - m.revived + s.Backlog + s.Delayed - int64(len(m.records))
	mayExceed := s.Estimated && s.Canceled > 0 // an unread record counts as due, even if it is canceled
	if s.Lost != 0 || excess < 0 || (excess > 0 && !mayExceed) {
		m.t.Fatalf("%d records have the counts %+v", len(m.records), s)
	}
}

// checkEnded requires a reason why each job is settled.
func (m *model) checkEnded() {
	hasLater := map[uint64]bool{}
	for _, r := range slices.Backward(m.records) {
		mayBeReplaced := m.q().RunsLatest() && hasLater[r.Key]
		m.check(m.fates[r.Offset].ended || mayBeReplaced, fmt.Sprint("settled without an ack, a cancel, a letter or a successor: ", r.Offset))
		hasLater[r.Key] = r.Key != 0
	}
}

func TestModel(t *testing.T) {
	integration.Simulation(t)
	for _, seed := range seeds.Range(0, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runModel(t, topology.OrderingKey, seed) })
	}
}

// Q17 holds when a crash keeps any part of the records that were being written.
func TestLatestJobModelWithCrashes(t *testing.T) {
	integration.Simulation(t)
	for _, seed := range seeds.Range(0, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runModel(t, topology.OrderingLatest, uint64(seed)) })
	}
}

func runModel(t *testing.T, ordering string, seed uint64) {
	m := &model{
		world: newWorld(t, fmt.Sprintf(`{"ordering":%q,"maxDeliveries":4,"maxLeased":30}`, ordering)), r: rand.New(rand.NewPCG(seed, 0)),
		holds: map[string]delivery{}, newest: map[uint64]topology.Offset{},
	}
	if seed%3 == 0 { // one successor is remembered, and every waiting entry is parked
		m.pool.Charge("other", m.pool.Limit()/2)
	}
	for range 1200 {
		switch n := m.r.IntN(106); {
		case n >= 104:
			m.retryOne()
		case n >= 100:
			m.cancelOne()
			m.checkJobs()
		case n < 20:
			m.produce(m.r.Uint64N(1+seed%7), time.Duration(m.r.IntN(8)/7*m.r.IntN(90))*time.Second)
			m.fates = append(m.fates, fate{})
		case n < 40:
			m.receiveSome()
		case n < 70:
			m.settleOne()
		case n < 85:
			m.write()
		case n < 91:
			m.advance(time.Duration(m.r.IntN(20_000)) * time.Millisecond)
		case n < 94:
			m.resolveHolds()
		case n < 97:
			m.finishLetters([]error{nil, nil, errors.New("unavailable")}[m.r.IntN(3)])
		default:
			m.crash()
		}
		m.survey(m.r.IntN(3), 1+m.r.IntN(20))
		m.searchKeys(1, 3)
		m.keyFloor = max(m.keyFloor, m.q().DurableKeyFloor())
		m.checkAccounts()
		m.checkInvariants()
		m.checkEndings()
	}
	for round := 0; m.status().Start < topology.Offset(len(m.records)); round++ {
		m.check(round < 5000, "the queue does not drain")
		m.receiveSome()
		m.resolveHolds()
		m.settleOne()
		m.finishLetters(nil)
		m.advance(5 * time.Second)
	}
	m.advance(time.Minute) // the lease of a canceled job ends, if its worker has not reported
	m.checkEnded()
	m.checkJobs()
	s := m.status()
	m.check(s.Acked+s.Dead+s.Canceled+s.Replaced-m.revived == int64(len(m.records)) && s.Backlog+s.Delayed+s.Leased == 0, fmt.Sprintf("the counts are %+v", s))
	m.check(m.m.Bytes() == 0 && m.pool.Held("") == 0 && len(m.m.timers)+len(m.q().chains.heads) == 0, "memory was not released")
	m.check(m.parked.ByCreator.Used()+m.surveys.ByCreator.Used() == 0, "a budget was not released")
}
