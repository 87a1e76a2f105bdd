package consuming

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ownersOf says who owns each partition of the only subscription of group g.
func ownersOf(w *testBroker) map[topology.Partition]string {
	w.t.Helper()
	detail, _ := w.s.Admin.Group(w.t.Context(), "g")
	owners := map[topology.Partition]string{}
	for _, p := range detail.Partitions {
		owners[p.Partition] = p.Owner
	}
	return owners
}

// docs/internals/groups.md: a member whose connection closes and that comes back within the grace gets its partitions back; nobody else
// is given them meanwhile, and what it had open is delivered again. After the grace they go to the others.
func TestAMemberThatComesBackHasItsPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		away time.Duration
		back bool
	}{"within the grace": {2 * time.Second, true}, "too late": {3 * time.Second, false}} {
		t.Run(name, func(t *testing.T) {
			w, pass := clocked(t, func(c *testConfig) { c.RejoinGrace = 3 * time.Second; c.IdleTimeout = time.Minute })
			topic := w.topics.Create("t", 12)
			a, closeA := w.conn()
			b, closeB := w.conn()
			defer closeB()
			w.registerConn(a, "a", 1, "t")
			w.registerConn(b, "b", 1, "t")
			before := ownersOf(w)
			for p := range topology.Partition(12) {
				w.produce(topic, p, fmt.Sprint(p))
			}
			opened := w.pollConn(a).values(t)
			closeA()
			pass(c.away)
			w.s.members.Table.ExpireIdle()
			if same := maps.Equal(before, ownersOf(w)); same != c.back {
				t.Errorf("the owners after %s are the same: %v", c.away, same)
			}
			got := map[string]bool{}
			for range 20 {
				for _, v := range w.pollConn(b).values(t) {
					got[v] = true
				}
			}
			if want := map[bool]int{true: 6, false: 12}[c.back]; len(got) != want {
				t.Errorf("the other member was given %d records, want %d", len(got), want)
			}
			again, closeAgain := w.conn()
			defer closeAgain()
			w.registerConn(again, "a", 1, "t")
			if w.tableSize().disconnected > 0 {
				t.Errorf("%d sessions are away after all are back", w.tableSize().disconnected)
			}
			if !maps.Equal(before, ownersOf(w)) { // a function of the members
				t.Error("the owners are others than before")
			}
			if c.back {
				w.want(w.pollConn(again), opened...)
			}
		})
	}
}

// A goodbye moves the partitions at once, and a member that is away is no live one to those who seek and delete.
func TestDisconnectedMemberIsNotLive(t *testing.T) {
	w, pass := clocked(t, func(c *testConfig) { c.RejoinGrace = 3 * time.Second })
	topic := w.topics.Create("t", 3)
	for p := range topology.Partition(3) {
		w.produce(topic, p, "1")
	}
	join := func(id string) (leave func(), closed func()) {
		conn, closed := w.conn()
		w.registerConn(conn, id, 1, "t")
		return func() {
			if r := w.do(conn, "POST", "/v1/consumer/goodbye", "", ""); r.status != 200 {
				t.Fatalf("goodbye: %d %s", r.status, r.body)
			}
		}, closed
	}
	_, closeA := join("a")
	leaveB, closeB := join("b")
	leaveB()
	closeB()
	for p, owner := range ownersOf(w) {
		if owner != "a" {
			t.Errorf("after a goodbye %d is owned by %q", p, owner)
		}
	}
	seek := topology.SeekRequest{Topic: "t", To: topology.SeekLatest}
	if _, err := w.s.Admin.Seek(t.Context(), "g", seek); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("seek under a live member: %v", err)
	}
	closeA()
	if _, err := w.s.Admin.Seek(t.Context(), "g", seek); err != nil {
		t.Errorf("seek while the only member is away: %v", err)
	}
	conn, closeAgain := w.conn()
	w.registerConn(conn, "a", 1, "t")
	w.want(w.pollConn(conn))
	closeAgain()
	if err := w.s.Admin.DeleteGroup(t.Context(), "g"); err != nil {
		t.Errorf("delete while the only member is away: %v", err)
	}
	if n := w.tableSize().groups + w.tableSize().disconnected; n != 0 {
		t.Errorf("%d of the group are left", n)
	}
	pass(time.Minute)
	w.s.members.Table.ExpireIdle()
}
