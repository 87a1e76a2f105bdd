package consuming

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// place3 is a record.
type place3 struct {
	partition topology.Partition
	offset    int
}

// ringModel is what a test knows of a group on a ring of brokers, and of what its members have said.
type ringModel struct {
	t       *testing.T
	r       *testCluster
	topic   topology.Topic
	ends    []int // of the partitions
	members map[string]*ringMember
	done    map[place3]bool // in an answer that was acked by who had it, and not refused there
	refused map[place3]bool // for certain or perhaps

	mu    sync.Mutex // calls between brokers fail at any time
	rng   *rand.Rand // under mu
	trace []string   // under mu
	lossy int        // under mu: one of so many calls is lost; 0: none
}

// ringMember is a consumer, and what it has in hand. One that is implicit names no answers: what has reached it is dealt with.
type ringMember struct {
	id       string
	implicit bool
	open     []ringAnswer
}

type ringAnswer struct {
	id      string
	records []place3
	refused map[place3]bool
}

// origin is the same for all answers that one broker has given to a registration.
func (a *ringAnswer) origin() string { return a.id[:strings.LastIndexByte(a.id, '-')] }

const ringPartitions = 6

// At least once, by the word of the consumers: whatever is lost between brokers, whoever leads, restarts or loses its lease, no
// position passes a record that no member has acked or refused, and in the end all of them were acked (docs/internals/groups.md).
func TestOnlyWhatIsAckedIsPassed(t *testing.T) {
	integration.Simulation(t)
	for seed := range uint64(100) {
		if t.Failed() {
			return
		}
		synctest.Test(t, func(t *testing.T) {
			m := &ringModel{
				t: t, r: newTestCluster(t), ends: make([]int, ringPartitions), members: map[string]*ringMember{}, done: map[place3]bool{},
				refused: map[place3]bool{}, rng: rand.New(rand.NewPCG(seed, 5)), trace: []string{fmt.Sprint("seed ", seed)},
			}
			defer m.end()
			m.topic = m.r.topics.Create("t", ringPartitions)
			if _, err := m.r.brokers[0].s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":0}`)); err != nil {
				t.Fatal(err)
			}
			m.r.set(func() { m.r.fault, m.r.late = m.fault, m.fault })
			for range 20 + m.intN(300) {
				m.step()
				m.check()
			}
			m.drain()
		})
	}
}

func (m *ringModel) end() {
	for _, b := range m.r.brokers {
		b.s.cancelParkedPolls()
	}
	time.Sleep(time.Minute)
}

func (m *ringModel) intN(n int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rng.IntN(n)
}

func (m *ringModel) logf(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *ringModel) fatalf(format string, args ...any) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(m.trace, "\n"))
}

// fault loses calls between brokers, before or after they are carried out.
func (m *ringModel) fault(topology.Ordinal, string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lossy > 0 && m.rng.IntN(m.lossy) == 0 {
		return errors.New("lost")
	}
	return nil
}

func (m *ringModel) broker() *clusterBroker { return m.r.brokers[m.intN(3)] }

func (m *ringModel) step() {
	id := fmt.Sprint("m", m.intN(3))
	c := m.members[id]
	switch n := m.intN(100); {
	case n < 20:
		m.produce()
	case c == nil:
		r := m.broker().do(context.Background(), "PUT", "/v1/consumer/register?group=g&topic=t&onNewGroup="+earliest+"&consumerId="+id, "", "")
		m.logf("%s registers: %d", id, r.status)
		if r.status == http.StatusOK {
			m.members[id] = &ringMember{id: id, implicit: id == "m2"}
		}
	case n < 65:
		m.poll(c)
	case n < 73:
		m.commit(c)
	case n < 77:
		m.nack(c)
	case n < 80:
		r := m.broker().do(context.Background(), "POST", "/v1/consumer/goodbye?commit=false&consumerId="+id, "", "")
		m.logf("%s says goodbye: %d", id, r.status)
		delete(m.members, id)
	case n < 82:
		m.seek()
	default:
		m.disturb()
	}
	if m.intN(10) == 0 {
		time.Sleep(time.Duration(m.intN(2000)) * time.Millisecond)
	}
}

func (m *ringModel) produce() {
	p := topology.Partition(m.intN(ringPartitions))
	values := make([]string, 1+m.intN(3))
	for i := range values {
		values[i] = strconv.Itoa(m.ends[p] + i)
	}
	m.ends[p] += len(values)
	m.logf("%d records come to %d", len(values), p)
	m.r.brokers[0].produce(m.topic, p, values...)
}

// seek moves the group on a partition: what members have of it in hand is void.
func (m *ringModel) seek() {
	p := topology.Partition(m.intN(ringPartitions))
	to := m.intN(m.ends[p] + 1)
	offset := topology.Offset(to)
	_, err := m.broker().s.Admin.Seek(context.Background(), "g", topology.SeekRequest{Topic: "t", Partition: &p, To: topology.SeekOffset, Offset: &offset, Force: true})
	m.logf("seek on %d to %d: %v", p, to, err)
	if errors.Is(err, topology.ErrInvalid) {
		return // the group has no position there yet
	}
	for o := range m.ends[p] {
		at := place3{p, o}
		delete(m.refused, at)
		m.done[at] = o < to
		if err != nil { // it may have moved
			m.refused[at] = true
		}
	}
	for _, c := range m.members {
		for i := range c.open {
			a := &c.open[i]
			for _, at := range a.records {
				a.refused[at] = a.refused[at] || at.partition == p
			}
		}
	}
}

// disturb changes something about the brokers.
func (m *ringModel) disturb() {
	b := m.broker()
	switch m.intN(6) {
	case 0:
		third := m.intN(3)
		m.logf("broker %d leads third %d", b.self, third)
		m.r.lead(third, b.self)
	case 1:
		m.r.set(func() { b.unleased = !b.unleased })
		m.logf("broker %d has no lease: %v", b.self, b.unleased)
	case 2:
		m.logf("broker %d restarts", b.self)
		b.s.cancelParkedPolls()
		b.kv.Forget()
		b.open()
		for third, leader := range m.r.leaders {
			if leader == b.self {
				m.r.lead(third, leader) // O15
			}
		}
	case 3:
		lossy := []int{0, 20, 5}[m.intN(3)]
		m.logf("one of %d calls is lost", lossy)
		m.mu.Lock()
		m.lossy = lossy
		m.mu.Unlock()
	case 4:
		unable, unknown := m.intN(2) == 0, m.intN(2) == 0
		m.logf("positions cannot be written: %v, nobody knows whether they were: %v", unable, unknown)
		m.failAppends(unable, unknown)
	default:
		err := b.s.store.FlushDirty(context.Background())
		if m.intN(2) == 0 {
			b.s.store.Compact(context.Background())
		}
		m.logf("broker %d has written positions: %v", b.self, err)
	}
}

// failAppends has some appends to positions logs fail, before or after they are carried out.
func (m *ringModel) failAppends(unable, unknown bool) {
	some := func(fails bool, err error) func(topology.LogID) error {
		return func(topology.LogID) error {
			if fails && m.intN(3) == 0 {
				return fmt.Errorf("append: %w", err)
			}
			return nil
		}
	}
	m.r.logs.Locked(func() {
		m.r.logs.FailAppend, m.r.logs.Lost = some(unable, topology.ErrUnavailable), some(unknown, topology.ErrOutcomeUnknown)
	})
}

// dealtWith notes that a member acks what it has up to an answer, or of one partition what lies up to an offset in those.
func (m *ringModel) dealtWith(c *ringMember, acked int, upto *place3) {
	for i := range c.open[:acked+1] {
		a := &c.open[i]
		for _, at := range a.records {
			within := upto == nil || at.partition == upto.partition && at.offset <= upto.offset
			if a.origin() == c.open[acked].origin() && within && !a.refused[at] {
				m.done[at] = true
			}
		}
	}
}

// ask makes the query of a poll of c, and tells which answers it keeps open.
func (m *ringModel) ask(c *ringMember) (q string, kept []ringAnswer) {
	q = fmt.Sprintf("consumerId=%s&maxRecords=%d", c.id, 1+m.intN(5))
	for _, extra := range []string{"&chunks=all", "&local=true", "&wait=50ms"} {
		if m.intN(4) == 0 {
			q += extra
		}
	}
	if c.implicit {
		return q, nil
	}
	acked := m.intN(len(c.open)+1) - 1
	if acked < 0 {
		q += "&ack=none"
	} else {
		m.dealtWith(c, acked, nil)
		q += "&ack=" + c.open[acked].id
	}
	if m.intN(2) == 0 {
		return q, nil // the others are to come again
	}
	newest := map[string]string{}
	for i, a := range c.open {
		if i > acked || a.origin() != c.open[acked].origin() {
			newest[a.origin()] = a.id
			kept = append(kept, a)
		}
	}
	for _, id := range newest {
		q += "&ahead=" + id
	}
	return q, kept
}

func (m *ringModel) poll(c *ringMember) {
	b := m.broker()
	q, kept := m.ask(c)
	req := httptest.NewRequest(http.MethodPost, "/v1/consumer/poll?"+q, nil)
	req.Header.Set("Accept", "application/json")
	if m.intN(8) == 0 {
		b.h.ServeHTTP(&cutWriter{httptest.NewRecorder(), m.intN(60)}, req)
		m.logf("%s polls %d, and is cut off: %s", c.id, b.self, q)
		return
	}
	rec := httptest.NewRecorder()
	b.h.ServeHTTP(rec, req)
	r := reply{rec.Code, rec.Header(), rec.Body.Bytes()}
	switch r.status {
	case http.StatusNoContent:
		c.open = kept
	case http.StatusConflict:
		delete(m.members, c.id)
	case http.StatusOK:
		a := ringAnswer{id: r.header.Get(pollIDHeader), records: m.records(r), refused: map[place3]bool{}}
		c.open = append(kept, a)
		if c.implicit {
			m.dealtWith(c, len(c.open)-1, nil)
		}
	}
	m.logf("%s polls %d: %s: %d %s %s %v", c.id, b.self, q, r.status, r.header.Get(ackHeader), r.header.Get(pollIDHeader), m.records(r))
}

// records are those of an answer to a poll.
func (m *ringModel) records(r reply) (list []place3) {
	if r.status != http.StatusOK {
		return nil
	}
	for _, ch := range r.batches(m.t) {
		start, _ := strconv.Atoi(ch.StartOffset)
		for p := range topology.Partition(ringPartitions) {
			if ch.Token != strconv.FormatInt(int64(m.topic.PartitionToken(p)), 10) {
				continue
			}
			for i, v := range ch.Values {
				if string(v) != strconv.Itoa(start+i) {
					m.fatalf("offset %d of partition %d holds %s", start+i, p, v)
				}
				list = append(list, place3{p, start + i})
			}
		}
	}
	return list
}

func (m *ringModel) commit(c *ringMember) {
	q, body := "consumerId="+c.id, ""
	switch {
	case c.implicit:
	case len(c.open) == 0:
		return
	default:
		i := m.intN(len(c.open))
		a := &c.open[i]
		q += "&ack=" + a.id
		if m.intN(2) == 0 {
			at := a.records[m.intN(len(a.records))]
			m.dealtWith(c, i, &at)
			body = fmt.Sprintf(`{"positions":[{"topic":"t","partition":%d,"offset":%d}]}`, at.partition, at.offset+1)
		} else {
			m.dealtWith(c, i, nil)
		}
	}
	r := m.broker().do(context.Background(), "POST", "/v1/consumer/commit?"+q, "", body)
	m.logf("%s commits %s %s: %d %s", c.id, q, body, r.status, r.detail())
}

func (m *ringModel) nack(c *ringMember) {
	if len(c.open) == 0 || c.implicit {
		return
	}
	a := &c.open[m.intN(len(c.open))]
	at := a.records[m.intN(len(a.records))]
	r := m.broker().nack(c.id, a.id, "0", fmt.Sprintf("t/%d@%d", at.partition, at.offset))
	m.logf("%s refuses %v of %s: %d %s", c.id, at, a.id, r.status, r.detail())
	if r.status == http.StatusNoContent {
		a.refused[at] = true
		delete(m.done, at)
	}
	if r.status == http.StatusNoContent || r.status >= 500 {
		m.refused[at] = true
	}
}

// check holds the positions against what members said.
func (m *ringModel) check() {
	for p := range topology.Partition(ringPartitions) {
		s := m.r.brokers[m.r.leaders[third(m.topic.PartitionToken(p))]].s
		tp := s.store.Topic(m.topic)
		if _, err := s.store.Load(tp, p); err != nil {
			continue
		}
		pos, _ := s.store.Get(tp, p, "g")
		for o := range int(pos.Offset) {
			if at := (place3{p, o}); !m.done[at] && !m.refused[at] {
				m.fatalf("partition %d is committed at %d, but nobody has dealt with %d", p, pos.Offset, o)
			}
		}
	}
}

// drain has one new member deal with the rest.
func (m *ringModel) drain() {
	m.failAppends(false, false)
	m.mu.Lock()
	m.lossy = 0
	m.mu.Unlock()
	for _, b := range m.r.brokers {
		m.r.set(func() { b.unleased = false })
		for id := range m.members {
			b.do(context.Background(), "POST", "/v1/consumer/goodbye?commit=false&consumerId="+id, "", "")
		}
	}
	time.Sleep(5 * time.Minute) // some brokers may not have heard of a goodbye
	for _, b := range m.r.brokers {
		b.s.members.Table.ExpireIdle()
		b.register("last", "g", earliest, "t")
	}
	c := &ringMember{id: "last"}
	for empty := 0; empty < 8; empty++ {
		ack := "none"
		if len(c.open) > 0 {
			m.dealtWith(c, 0, nil)
			ack = c.open[0].id
		}
		r := m.broker().poll(c.id, "ack="+ack)
		m.logf("the last one polls with ack=%s: %d %s %v", ack, r.status, r.header.Get(ackHeader), m.records(r))
		if c.open = nil; r.status == http.StatusOK {
			c.open, empty = []ringAnswer{{id: r.header.Get(pollIDHeader), records: m.records(r)}}, 0
		}
	}
	m.check()
	for p, end := range m.ends {
		for o := range end {
			if at := (place3{topology.Partition(p), o}); !m.done[at] {
				m.fatalf("nobody has dealt with %d of partition %d, which has %d records", o, p, end)
			}
		}
	}
}
