package consuming

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// docs/internals/groups.md: a group is deleted with all its positions, or the one who asks is told that it is not.
func TestDeleteGroupReachesAll(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for name, c := range map[string]struct{ cut, mend func(r *testCluster) }{
		"nobody leads": {func(r *testCluster) { r.lead(1, -1) }, func(r *testCluster) { r.lead(1, 1) }},
		"a leader is down": {
			func(r *testCluster) { r.set(func() { r.down[1] = true }) }, func(r *testCluster) { r.set(func() { r.down[1] = false }) },
		},
		"a leader has not all positions": {
			func(r *testCluster) { r.lead(1, 2); r.set(func() { r.brokers[2].partial = true }) },
			func(r *testCluster) { r.set(func() { r.brokers[2].partial = false }) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t)
			topic := r.topics.Create("t", 12)
			m := r.brokers[0]
			m.register("c", "g", earliest, "t")
			r.produceAll(topic, "v")
			r.drain("c", func(int) *clusterBroker { return m }, true, 4)
			for _, o := range r.brokers {
				o.flush()
			}
			m.do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c", "", "")
			c.cut(r)
			want := topology.ErrUnavailable
			if name == "a leader has not all positions" { // the other leaders have deleted theirs
				want = topology.ErrOutcomeUnknown
			}
			if err := m.s.Admin.DeleteGroup(t.Context(), "g"); !errors.Is(err, want) {
				t.Errorf("deleted while some positions could not be: %v", err)
			}
			c.mend(r)
			if err := m.s.Admin.DeleteGroup(t.Context(), "g"); err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
				t.Error(err)
			}
			for i, o := range r.brokers {
				if detail, ok := o.describe("g"); ok {
					t.Errorf("broker %d still shows %+v", i, detail)
				}
			}
		})
	}
}

// docs/internals/groups.md: a seek goes through any broker. It waits for a partition that nobody leads for a moment, is repeated where
// nobody knows what came of it, and says what it has moved where it fails for good.
func TestSeekThroughAnyBroker(t *testing.T) {
	integration.Test(t)
	latest := topology.SeekRequest{Topic: "t", To: topology.SeekLatest}
	moved := func(t *testing.T, r *testCluster, topic topology.Topic, want topology.Offset) (n int) {
		for p := range topology.Partition(12) {
			if r.brokers[r.leaders[third(topic.PartitionToken(p))]].committed("g", topic, p) == want {
				n++
			}
		}
		return n
	}
	for name, c := range map[string]struct {
		cut   func(r *testCluster)
		heals func(r *testCluster)
		err   error
		moved int
	}{
		"all is well": {func(*testCluster) {}, nil, nil, 12},
		"nobody leads a third for a moment": {
			func(r *testCluster) { r.lead(1, -1) }, func(r *testCluster) { r.lead(1, 2) }, nil, 12,
		},
		"the answer of a leader is lost": {
			func(r *testCluster) {
				once := false
				r.set(func() {
					r.late = func(to topology.Ordinal, call string) error {
						if lost := call == callSeek && to == 1 && !once; lost {
							once = true
							return errors.New("connection reset")
						}
						return nil
					}
				})
			}, nil, nil, 12,
		},
		"a leader has not all positions yet": {
			func(r *testCluster) { r.lead(1, 2); r.set(func() { r.brokers[2].partial = true }) },
			func(r *testCluster) { r.set(func() { r.brokers[2].partial = false }) }, nil, 12,
		},
		"a leader does not answer at all": {
			func(r *testCluster) {
				r.set(func() {
					r.fault = func(to topology.Ordinal, call string) error {
						if call == callSeek && to == 1 {
							return errors.New("connection refused")
						}
						return nil
					}
				})
			}, nil, errors.New("moved 8 partitions, but partitions [4 5 6 7] may not have moved"), 8,
		},
		"one leader rejects the seek after the others have moved": {
			func(r *testCluster) {
				r.set(func() {
					r.fault = func(to topology.Ordinal, call string) error {
						if call == callSeek && to == 1 {
							return topology.ErrUnavailable
						}
						return nil
					}
				})
			}, nil, topology.ErrOutcomeUnknown, 8,
		},
		"only one leader knows of a live member": {
			func(r *testCluster) {
				r.brokers[2].register("c", "g", "", "t")
				for _, m := range r.brokers[:2] {
					m.open() // it has restarted, and is not told yet
				}
			},
			nil, topology.ErrConflict, 8,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t)
			topic := r.topics.Create("t", 12)
			r.produceAll(topic, "v")
			c.cut(r)
			if c.heals != nil {
				healed := make(chan struct{})
				go func() { defer close(healed); wait.Sleep(t.Context(), 100*time.Millisecond); c.heals(r) }()
				defer func() { <-healed }()
			}
			changes, err := r.brokers[0].s.Admin.Seek(t.Context(), "g", latest)
			switch {
			case c.err == nil && (err != nil || len(changes) != 12):
				t.Fatalf("%d changes, %v", len(changes), err)
			case c.err != nil && (err == nil || !errors.Is(err, c.err) && !strings.HasPrefix(err.Error(), c.err.Error())):
				t.Fatalf("the error is %v, want %v", err, c.err)
			}
			if got := moved(t, r, topic, 1); got != c.moved {
				t.Errorf("%d partitions are moved, want %d", got, c.moved)
			}
			r.set(func() { r.fault, r.late = nil, nil })
			force := latest
			force.Force = true
			if changes, err := r.brokers[1].s.Admin.Seek(t.Context(), "g", force); err != nil || len(changes) != 12 || moved(t, r, topic, 1) != 12 {
				t.Errorf("the same seek again: %d changes, %v", len(changes), err)
			}
		})
	}
}

// docs/internals/groups.md: every broker shows where a group stands, and how far it is behind, also one that holds nothing of the topic.
func TestGroupsAreShownWhereNothingIsHeld(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	m := r.brokers[0]
	m.register("c", "g", earliest, "t")
	r.produceAll(topic, "v")
	r.drain("c", func(int) *clusterBroker { return m }, true, 12)
	r.produceAll(topic, "w")
	for _, o := range r.brokers {
		o.flush()
	}
	r.lead(2, 0)
	r.set(func() { r.brokers[2].bare = true })
	var want topology.GroupDetail
	for i, o := range r.brokers {
		got, ok := o.describe("g")
		if !ok || len(got.Partitions) != 12 {
			t.Fatalf("broker %d shows %+v", i, got)
		}
		for _, p := range got.Partitions {
			if p.Committed == nil || p.End != 2 || p.Lag != int64(p.End-*p.Committed) {
				t.Errorf("broker %d shows %+v", i, p)
			}
		}
		if i == 0 {
			want = got
		}
		for j := range got.Partitions {
			if *got.Partitions[j].Committed != *want.Partitions[j].Committed {
				t.Errorf("broker %d shows partition %d at %d, broker 0 at %d", i, j, *got.Partitions[j].Committed, *want.Partitions[j].Committed)
			}
		}
		if list := listGroups(t, o.s); len(list) != 1 || list[0].Lag < 12 || list[0].Lag > 13 {
			t.Errorf("broker %d lists %+v, want a lag of what was produced last", i, list)
		}
	}
}

// P8: reads by offset go on without a leader, but who does not lead does not say that there is no such offset: the next one
// may know it.
func TestReadAboveWhatIsKnown(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.produceAll(topic, "v")
	const path = "/v1/topic/t/partitions/0/records?offset="
	get := func(m *clusterBroker, offset string) int {
		return m.do(t.Context(), "GET", path+offset, "", "").status
	}
	for _, m := range r.brokers {
		if got := get(m, "2"); got != http.StatusRequestedRangeNotSatisfiable {
			t.Errorf("broker %d: %d", m.self, got)
		}
	}
	r.lead(0, -1)
	for _, m := range r.brokers {
		if got := get(m, "2"); got != http.StatusServiceUnavailable {
			t.Errorf("without a leader broker %d: %d", m.self, got)
		}
		if got := get(m, "0"); got != http.StatusOK {
			t.Errorf("without a leader broker %d does not read: %d", m.self, got)
		}
	}
}

// T2: a broker that does not know a topic asks before it refuses a read.
func TestReadOfATopicThatIsNotKnownHere(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 1)
	r.produceAll(topic, "v")
	r.set(func() { r.brokers[1].ignorant = true })
	for name, want := range map[string]int{"t": http.StatusOK, "none": http.StatusNotFound} {
		if rep := r.brokers[1].do(t.Context(), "GET", "/v1/topic/"+name+"/partitions/0/records", "", ""); rep.status != want {
			t.Errorf("%s: %d %s", name, rep.status, rep.body)
		}
	}
}

// docs/internals/groups.md: a manual commit answers when it is on a majority. One that was lost with its generation does not succeed when
// it is sent again.
func TestCommitLostWithItsGeneration(t *testing.T) {
	for _, query := range []string{"", "&ack="} {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 1)
		m := r.brokers[0]
		m.register("c", "g", earliest, "t")
		m.flush()
		m.produce(topic, 0, "0")
		rep := m.poll("c")
		m.want(rep, "t@0=0")
		if query != "" {
			query += rep.header.Get(pollIDHeader)
		}
		r.logs.Locked(func() {
			r.logs.FailAppend = func(topology.LogID) error { return topology.ErrGenerationClosed }
		})
		commit := func() int {
			return m.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c"+query, "", "").status
		}
		if got := commit(); got == 204 {
			t.Errorf("a commit that is not written answers %d", got)
		}
		r.logs.Locked(func() {
			r.logs.FailAppend = nil
		})
		r.lead(0, 0) // under the next version
		for range 2 {
			if got := commit(); got == 204 && m.committed("g", topic, 0) != 1 {
				t.Errorf("commit %q answers %d and the position is %d", query, got, m.committed("g", topic, 0))
			}
		}
		m.want(m.poll("c", "ack=none"), "t@0=0")
	}
}

// A leader that fails is reported to the client. The log has nothing of it, nor of a client that is gone.
func TestLogOfAClientThatIsGone(t *testing.T) {
	for _, gone := range []bool{false, true} {
		var log lines
		r := newTestCluster(t, func(cfg *testConfig) { cfg.Logger = zerolog.New(&log) })
		r.topics.Create("t", 12)
		r.brokers[0].register("c", "g", earliest, "t")
		r.set(func() {
			r.fault = func(_ topology.Ordinal, name string) error {
				if strings.HasPrefix(name, callListOffsets) {
					return topology.ErrUnavailable
				}
				return nil
			}
		})
		log.reset()
		ctx, cancel := context.WithCancel(t.Context())
		if gone {
			cancel()
		}
		_, err := r.brokers[0].s.Admin.Group(ctx, "g")
		cancel()
		if !errors.Is(err, topology.ErrUnavailable) || log.String() != "" {
			t.Errorf("the client is gone: %v; error: %v; the log: %s", gone, err, log.String())
		}
	}
}

// lines is a log that several brokers write.
type lines struct {
	mu sync.Mutex
	b  bytes.Buffer // under mu
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lines) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.b.Reset()
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// A retry finds no group because the first attempt deleted it.
func TestDeleteGroupAfterLostResponses(t *testing.T) {
	r := newTestCluster(t, func(c *testConfig) { c.RetryTimeout = time.Minute })
	topic, m := r.topics.Create("t", 1), r.brokers[0]
	m.register("c", "g", earliest, "t")
	m.produce(topic, 0, "1")
	m.want(m.poll("c"), "t@0=1")
	m.mustCall(http.StatusNoContent, "commit", "", "")
	m.do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c", "", "")
	var lost sync.Map
	r.set(func() {
		r.late = func(to topology.Ordinal, name string) error {
			if name == "consumers/delete" {
				if _, again := lost.LoadOrStore(to, true); !again {
					return topology.ErrOutcomeUnknown
				}
			}
			return nil
		}
	})
	for _, want := range []error{nil, topology.ErrUnknownGroup} {
		if err := r.brokers[1].s.Admin.DeleteGroup(t.Context(), "g"); !errors.Is(err, want) {
			t.Errorf("DeleteGroup = %v, want %v", err, want)
		}
	}
}
