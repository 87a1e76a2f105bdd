package consuming

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// model is what a test knows of a group: which records reached some member in an answer that was read to its end.
type model struct {
	t         *rapid.T
	steps     []string
	w         *testBroker
	topic     topology.Topic
	delivered map[topology.Partition]map[int]bool
	produced  map[topology.Partition]int
	members   map[string]string // live members: id to the receipt of their last answer

	now     time.Time
	last    map[string][]place3  // what is in that answer
	waiting map[place3]time.Time // refused, and when it is due
	owed    map[place3]bool      // refused, and not delivered since
}

// place3 is a record.
type place3 struct {
	partition topology.Partition
	offset    int
}

// At least once: however polls, broken answers, receipts, joins, leaves, commits and restarts mix, no position passes a
// record that was not delivered, and in the end everything was (docs/internals/groups.md; F14.2, F14.5). What was refused is
// not delivered before it is due, and is delivered then, also where the group had not passed it.
func TestNothingIsSkipped(t *testing.T) {
	integration.Test(t)
	checkModel(t, 5, "produce", "produce", "poll", "poll", "poll", "poll", "commit", "join", "leave", "flush", "restart", "nack", "nack", "time", "snapshot")
}

// The same with consumers that refuse much of what they get.
func TestNothingNackedIsLost(t *testing.T) {
	integration.Test(t)
	checkModel(t, 30, "produce", "poll", "poll", "poll", "nack", "nack", "nack", "time", "time", "commit", "join", "join", "restart", "snapshot")
}

func checkModel(t *testing.T, least int, steps ...string) {
	rapid.Check(t, func(rt *rapid.T) {
		m := &model{
			t: rt, w: newTestBroker(t), steps: steps, delivered: map[topology.Partition]map[int]bool{}, produced: map[topology.Partition]int{},
			members: map[string]string{}, now: time.UnixMilli(1_700_000_000_000), last: map[string][]place3{}, waiting: map[place3]time.Time{}, owed: map[place3]bool{},
		}
		m.w.cfg.Now = func() time.Time { return m.now }
		m.w.cfg.SnapshotAfter = 6
		m.w.clientPort = rapid.Bool().Draw(rt, "client port")
		m.w.open()
		if _, err := m.w.s.Admin.PatchGroup(context.Background(), "g", []byte(`{"maxDeliveries":0}`)); err != nil {
			rt.Fatal(err)
		}
		m.topic = m.w.topics.Create("t", 3)
		for range rapid.IntRange(least, 80).Draw(rt, "steps") {
			m.step()
			m.check()
		}
		m.drain()
	})
}

func (m *model) step() {
	id := fmt.Sprint("m", rapid.IntRange(0, 2).Draw(m.t, "member"))
	_, live := m.members[id]
	switch rapid.SampledFrom(m.steps).Draw(m.t, "step") {
	case "produce":
		p := topology.Partition(rapid.IntRange(0, 2).Draw(m.t, "partition"))
		n := rapid.IntRange(1, 3).Draw(m.t, "records")
		values := make([]string, n)
		for i := range values {
			values[i] = strconv.Itoa(m.produced[p] + i)
		}
		m.produced[p] += n
		m.w.produce(m.topic, p, values...)
	case "join":
		if !live {
			m.w.register(id, "g", earliest, "t")
			m.members[id] = ""
		}
	case "poll":
		if live {
			m.poll(id)
		}
	case "commit":
		if live {
			query := "consumerId=" + id
			if m.w.clientPort {
				query += "&ack=" + cmp.Or(m.members[id], "none")
			}
			r := m.w.post("commit", query, "")
			if r.status != 204 && r.status != 409 {
				m.t.Fatalf("commit: %d %s", r.status, r.body)
			}
		}
	case "leave":
		if live {
			m.w.do(context.Background(), "POST", "/v1/consumer/goodbye?commit=false&consumerId="+id, "", "")
			delete(m.members, id)
		}
	case "nack":
		if live {
			m.nack(id)
		}
	case "time":
		m.now = m.now.Add(time.Hour)
		m.w.s.store.RecheckRetries()
		m.tellDue()
	case "snapshot":
		m.w.s.store.Compact(context.Background())
	case "flush":
		m.w.flush()
	case "restart":
		if rapid.Bool().Draw(m.t, "power cut") {
			m.w.kv.Forget()
		}
		m.w.restart()
		m.w.s.settings.FetchMissing(context.Background())
		clear(m.members)
	}
}

// RetriesDue does what Run does when retries are due.
func (m *model) tellDue() {
	due, _ := m.w.s.store.TakeDue(m.now.UnixMilli())
	for _, w := range due {
		m.w.s.members.Notifier.RetriesDue(w)
	}
}

// nack refuses some records of the last answer of a member, perhaps not all of which are its to refuse any more.
func (m *model) nack(id string) {
	list := m.last[id]
	if len(list) == 0 {
		return
	}
	delay := time.Duration(rapid.IntRange(0, 1).Draw(m.t, "hours")) * time.Hour
	var records []string
	var chosen []place3
	for range rapid.IntRange(1, 2).Draw(m.t, "refused") {
		at := rapid.SampledFrom(list).Draw(m.t, "record")
		chosen = append(chosen, at)
		records = append(records, fmt.Sprintf("t/%d@%d", at.partition, at.offset))
	}
	switch r := m.w.nack(id, m.members[id], delay.String(), records...); r.status {
	case 204:
		for _, at := range chosen {
			m.waiting[at], m.owed[at] = m.now.Add(delay), true
		}
	case 400, 409:
	default:
		m.t.Fatalf("nack: %d %s", r.status, r.body)
	}
}

// poll polls, perhaps over a connection that breaks, perhaps with a receipt.
func (m *model) poll(id string) {
	q := "consumerId=" + id + "&maxRecords=" + strconv.Itoa(rapid.IntRange(1, 4).Draw(m.t, "records"))
	ahead := false
	acks := []string{"", "", "none"}
	if m.w.clientPort {
		acks = []string{"last", "last", "none", "old", "ahead", "ahead"}
	}
	switch rapid.SampledFrom(acks).Draw(m.t, "ack") {
	case "ahead":
		q += "&ack=none"
		if ahead = m.members[id] != ""; ahead {
			q += "&ahead=" + m.members[id]
		}
	case "last":
		q += "&ack=" + cmp.Or(m.members[id], "none")
	case "none":
		q += "&ack=none"
	case "old":
		q += "&ack=0.abc-1"
	}
	req := httptest.NewRequest(http.MethodPost, "/v1/consumer/poll?"+q, nil)
	req.Header.Set("Accept", m.w.jsonType())
	if rapid.IntRange(0, 4).Draw(m.t, "cut") == 0 {
		m.w.h.ServeHTTP(&cutWriter{httptest.NewRecorder(), rapid.IntRange(0, 60).Draw(m.t, "bytes")}, req)
		return // nothing that could be used arrived
	}
	rec := httptest.NewRecorder()
	m.w.h.ServeHTTP(rec, req)
	r := reply{rec.Code, rec.Header(), rec.Body.Bytes()}
	if r.status == 409 {
		m.t.Fatalf("poll of a live member: %s", r.body)
	}
	if got := r.header.Get("Skein-Poll-Id"); got != "" {
		m.members[id] = got
	}
	if !ahead {
		m.last[id] = nil
	}
	for _, c := range r.batches(m.w.t) {
		m.last[id] = append(m.last[id], m.take(c)...)
	}
}

func (m *model) take(c jsonBatch) (taken []place3) {
	p := topology.Partition(slices.IndexFunc([]topology.Partition{0, 1, 2}, func(p topology.Partition) bool {
		return c.Token == strconv.FormatInt(int64(m.topic.PartitionToken(p)), 10)
	}))
	start, err := strconv.Atoi(c.StartOffset)
	if err != nil {
		m.t.Fatalf("%v", err)
	}
	for i, v := range c.Values {
		if string(v) != strconv.Itoa(start+i) {
			m.t.Fatalf("offset %d of partition %d holds %s", start+i, p, v)
		}
		if m.delivered[p] == nil {
			m.delivered[p] = map[int]bool{}
		}
		m.delivered[p][start+i] = true
		at := place3{p, start + i}
		if due := m.waiting[at]; m.now.Before(due) {
			m.t.Fatalf("offset %d of partition %d is delivered %s before it is due", start+i, p, due.Sub(m.now))
		}
		delete(m.owed, at)
		taken = append(taken, at)
	}
	return taken
}

// check holds the committed positions against what was delivered.
func (m *model) check() {
	for p := range topology.Partition(3) {
		at := m.w.committed("g", m.topic, p)
		for o := range max(0, int(at)) {
			if !m.delivered[p][o] {
				m.t.Fatalf("partition %d is committed at %d, but %d was never delivered", p, at, o)
			}
		}
	}
}

// drain has one new member consume the rest, which comes before the others go: what they have open must come to it.
func (m *model) drain() {
	m.w.register("last", "g", earliest, "t")
	for id := range m.members {
		m.w.do(context.Background(), "POST", "/v1/consumer/goodbye?commit=false&consumerId="+id, "", "")
	}
	clear(m.members)
	m.now = m.now.Add(time.Hour)
	m.w.s.store.RecheckRetries()
	m.tellDue()
	for ack := "none"; ; {
		r := m.w.poll("last", "ack="+ack)
		ack = r.id()
		list := r.batches(m.w.t)
		if list == nil {
			break
		}
		for _, c := range list {
			m.take(c)
		}
	}
	m.check()
	for at := range m.owed {
		m.t.Fatalf("offset %d of partition %d was refused and did not come again", at.offset, at.partition)
	}
	for p := range topology.Partition(3) {
		if l := m.w.s.store.Topic(m.topic).Lookup(p); l != nil && l.RetryEntries("g") != 0 {
			m.t.Fatalf("%d retries are left on partition %d", l.RetryEntries("g"), p)
		}
	}
	for p, n := range m.produced {
		for o := range n {
			if !m.delivered[p][o] {
				m.t.Fatalf("partition %d: %d of %d was never delivered", p, o, n)
			}
		}
		if at := m.w.committed("g", m.topic, p); int(at) != n {
			m.t.Fatalf("partition %d is committed at %d of %d", p, at, n)
		}
	}
}

// Members that poll, commit, come and go at the same time get everything, and every record of a partition in order
// between two changes of its owner. Mostly for the race detector.
func TestMembersConcurrently(t *testing.T) {
	w := newTestBroker(t)
	stop := w.run()
	topic := w.topics.Create("t", 12)
	const records = 60
	var mu sync.Mutex
	seen := map[string]bool{}
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i := range 4 {
		wg.Go(func() {
			id := fmt.Sprint("m", i)
			for round := 0; ; round++ {
				w.register(id, "g", earliest, "t")
				for range 10 {
					r := w.poll(id, "wait=5ms", "maxRecords=20")
					if r.status == 200 {
						mu.Lock()
						for _, c := range r.batches(t) {
							at, _ := strconv.Atoi(c.StartOffset)
							for j := range c.Values {
								seen[fmt.Sprint(c.Token, "@", at+j)] = true
							}
						}
						mu.Unlock()
					}
					select {
					case <-done:
						return
					default:
					}
				}
				w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId="+id, "", "")
				if i > 0 {
					w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId="+id, "", "")
				}
			}
		})
	}
	wg.Go(func() {
		for r := range records {
			for p := range topology.Partition(12) {
				w.produce(topic, p, strconv.Itoa(r))
			}
		}
	})
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				w.s.Admin.Groups(context.Background())
				w.s.Admin.Group(context.Background(), "g")
			}
		}
	})
	for {
		mu.Lock()
		n := len(seen)
		mu.Unlock()
		if n == 12*records {
			break
		}
		if t.Failed() {
			break
		}
		r := w.poll("nobody")
		if r.status != 409 {
			t.Errorf("a stranger was answered %d", r.status)
		}
	}
	close(done)
	wg.Wait()
	stop()
	if n := w.reservedMemory(); n != 0 {
		t.Errorf("%d bytes of answers are still counted", n)
	}
}
