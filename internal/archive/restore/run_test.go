//go:build integration

package restore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// faults fails, repeats and interrupts the requests of a restore. The seed decides the data and the
// sequence of faults, but not which request meets which.
type faults struct {
	mu        sync.Mutex
	r         *rand.Rand
	left      int // so that the restore ends
	interrupt context.CancelFunc
	delayed   []func() // requests that timed out, and still arrive
}

func (f *faults) roll(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.left <= 0 {
		return -1
	}
	f.left--
	return f.r.IntN(n)
}

func (f *faults) store(_ storetest.Op, key string) storetest.Fault {
	if strings.HasPrefix(key, "packs/") && f.roll(20) == 0 {
		return storetest.Fail
	}
	return storetest.None
}

func (f *faults) request(upstream http.Handler) nodetest.Fault {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/v1/restore/") {
			return false
		}
		fault := f.roll(20)
		if fault < 0 || fault > 4 {
			return false
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		deliver := func() {
			upstream.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(r.Method, r.URL.RequestURI(), bytes.NewReader(body)))
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		switch fault {
		case 0: // the response is lost
			deliver()
		case 1:
			f.delayed = append(f.delayed, deliver)
		case 2:
			for _, late := range f.delayed {
				late()
			}
		case 3:
			f.interrupt()
		case 4: // acknowledged, but lost with the broker's cache
			if q := r.URL.Query(); len(body) > 0 && q.Has("to") {
				fmt.Fprintf(w, `{"end":%s}`, q.Get("to"))
				return true
			}
		}
		nodetest.Reject(w, http.StatusGatewayTimeout, "injected")
		return true
	}
}

func TestA16A17RestoreThroughFaultsAndInterruptions(t *testing.T) {
	t.Parallel()
	for _, seed := range seeds.Range(0, 3) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			s, r := newSource(t), rand.New(rand.NewPCG(seed, 0))
			s.addTopic(r, "a", 2, 12)
			s.addTopic(r, "b", 2, 3)
			for _, topic := range s.doc.Topics {
				s.doc.Groups = append(s.doc.Groups, manifest.Group{Name: "of-" + topic.Name, Offsets: []manifest.Offset{{Topic: topic.Name, Offset: s.log(topic, 0).End}}})
			}
			b := nodetest.Start(t).Proxy()
			client, f := connect(t, b.URL, apiclient.Credentials{}), &faults{r: r, left: 150}
			b.Inject(f.request(b.Upstream))
			s.store.SetFaults(f.store)
			s.cut()
			for done := false; !done; {
				ctx, interrupt := context.WithCancel(t.Context())
				f.mu.Lock()
				f.interrupt = interrupt
				f.mu.Unlock()
				run := plan(t, s.store, client, restore.Request{})
				run.Patience /= 100 // a lost write at the end of a partition is noticed only by repeating
				err := run.Do(ctx)
				interrupt()
				if done = err == nil; apiclient.StatusOf(err) != 0 && apiclient.OutcomeOf(err) == apiclient.Rejected {
					t.Fatal(err)
				}
				if open := s.checkOpenTopics(b.Broker); done && open != len(s.doc.Topics) {
					t.Fatalf("only %d topics are open", open)
				}
				if p := run.Progress(); done && p.Offsets != p.TotalOffsets {
					t.Errorf("progress %+v", p)
				}
			}
		})
	}
}

// checkOpenTopics checks that each topic that accepts writes is complete, and counts them.
func (s *source) checkOpenTopics(b *nodetest.Broker) (open int) {
	var list struct{ Topics []core.TopicInfo }
	b.Do("GET /v1/topics", "", &list)
	for _, topic := range s.doc.Topics {
		if !slices.ContainsFunc(list.Topics, func(t core.TopicInfo) bool { return t.Name == topic.Name && !t.Import.Closed() }) {
			continue
		}
		open++
		var info core.TopicInfo
		b.Do("GET /v1/topics/"+topic.Name, "", &info)
		for p, got := range info.Logs {
			var records []string
			for _, r := range b.Stored(topic.Name, p) {
				records = append(records, fmt.Sprintf("%d=%s", r.Offset, r.Key))
			}
			want := s.log(topic, p)
			if at := fmt.Sprint(topic.Name, "/", p); !slices.Equal(records, s.records[at]) || got.Start != want.Start || got.HighWatermark != want.End+importing.Margin {
				s.t.Errorf("%s has [%d, %d) with %v, want [%d, %d) with %v", at, got.Start, got.HighWatermark, records, want.Start, want.End, s.records[at])
			}
		}
		if s.doc.Groups != nil && b.Committed("of-"+topic.Name, topic.Name, 0) != int(s.log(topic, 0).End) {
			s.t.Errorf("topic %s is open without its group's offset", topic.Name)
		}
	}
	return open
}

func TestA18NewRecordsTakeNoOffsetOfTheSource(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.cut()
	must(t, plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{}).Do(t.Context()))
	b.Add("a", 0, client.Record{Value: []byte("new")})
	records := b.Stored("a", 0)
	if last := records[len(records)-1]; last.Offset != int64(s.logs[0].End)+1_000_000 {
		t.Errorf("offset %d after a cut that ends at %d", last.Offset, s.logs[0].End)
	}
}

// The margin is the only batch of an empty partition, and must not count as expired.
func TestEmptyPartitionKeepsItsStart(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.doc.Topics[0].Partitions++
	s.cut()
	must(t, plan(t, s.store, client, restore.Request{}).Do(t.Context()))
	if info, _, err := client.Topic(t.Context(), "a"); err != nil || info.Logs[1].Start != 0 || info.Logs[1].Oldest.Before(s.now) {
		t.Errorf("%+v, %v", info.Logs, err)
	}
}

func TestRunAcceptsATopicThatAnotherHasFinished(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.cut()
	first, second := plan(t, s.store, client, restore.Request{}), plan(t, s.store, client, restore.Request{})
	must(t, errors.Join(first.Do(t.Context()), second.Do(t.Context())))
	if s.checkOpenTopics(b) != 1 {
		t.Error("the topic is closed")
	}
}

func TestA17TopicsStayClosedAfterAFailure(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.doc.Groups = []manifest.Group{{Name: "of-a", Offsets: []manifest.Offset{{Topic: "a", Offset: s.logs[0].End}}}}
	pack := s.store.Keys()[0]
	info := s.cut()
	fails := func(want string) {
		t.Helper()
		if err := plan(t, s.store, client, restore.Request{}).Do(t.Context()); !strings.Contains(fmt.Sprint(err), want) || s.checkOpenTopics(b) > 0 {
			t.Fatalf("error %v, want %q and a closed topic", err, want)
		}
	}
	intact, err := s.store.Get(t.Context(), pack, 0, objectstore.ToEnd)
	must(t, errors.Join(err, s.store.Delete(t.Context(), pack)))
	fails("damaged")
	expiring := plan(t, s.store, client, restore.Request{})
	if err := expiring.Do(t.Context()); errors.Is(err, cut.ErrExpired) {
		t.Errorf("the cut exists: %v", err)
	}
	expiring = plan(t, s.store, client, restore.Request{})
	stored, err := s.store.Get(t.Context(), info.Key, 0, objectstore.ToEnd)
	must(t, errors.Join(err, s.store.Delete(t.Context(), info.Key)))
	if err := expiring.Do(t.Context()); !errors.Is(err, cut.ErrExpired) || s.checkOpenTopics(b) > 0 {
		t.Errorf("error %v, want an expired cut and a closed topic", err)
	}
	must(t, s.store.Put(t.Context(), info.Key, stored))
	must(t, s.store.Put(t.Context(), pack, make([]byte, len(intact))))
	fails("damaged")
	must(t, s.store.Put(t.Context(), pack, intact))
	b.Create("other", 1)
	b.Join("of-a", "early", "other")
	fails("have members, so their offsets are not restored: of-a")
	b.Do("POST /v1/consumer/goodbye?consumerId=early", "", nil)

	s.cut() // a repeated restore stays with its cut
	must(t, plan(t, s.store, client, restore.Request{}).Do(t.Context()))
	if s.checkOpenTopics(b) != 1 {
		t.Error("the topic is closed")
	}
}

// A topic may be created between the plan and its execution.
func TestA15BrokerProtectsExistingTopics(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.addTopic(rand.New(rand.NewPCG(2, 1)), "b", 1, 1)
	s.cut()
	as := func(topic, name string) *restore.Run {
		return plan(t, s.store, client, restore.Request{Topics: []string{topic}, As: name})
	}
	overOrdinary, overRestored := as("a", "live"), as("a", "restored")
	b.Create("live", 1)
	must(t, as("b", "restored").Do(t.Context()))
	for _, run := range []*restore.Run{overOrdinary, overRestored} {
		if err := run.Do(t.Context()); !strings.Contains(fmt.Sprint(err), "exists") {
			t.Errorf("error %v", err)
		}
	}
	if n := b.Count("live"); n != 0 {
		t.Errorf("the topic has %d offsets", n)
	}
}

func TestIgnoredAccountsAreReported(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), nodetest.Start(t)
	client := connect(t, b.URL, apiclient.Credentials{})
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	s.doc.Accounts.Quotas = []core.Quota{{Principal: "User:app"}}
	s.cut()
	var warnings string
	run := plan(t, s.store, client, restore.Request{})
	run.Warn = func(text string) { warnings += text }
	must(t, run.Do(t.Context()))
	if !strings.Contains(warnings, "authentication is off") {
		t.Errorf("warnings %q", warnings)
	}
}

// Anonymous clients may alter the cluster while authentication is optional, but not its accounts.
func TestRestoreNeedsCredentials(t *testing.T) {
	t.Parallel()
	const password = "a long admin password"
	file := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(file, []byte(password), 0o600))
	s, b := newSource(t), nodetest.Start(t, "--auth=optional", "--admin-password-file="+file)
	s.doc.Accounts.ACLs = []core.ACL{{Principal: "User:app", Resource: core.ResourceCluster, Operation: core.OpAll}}
	s.cut()
	if err := plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{}).Do(t.Context()); apiclient.StatusOf(err) != http.StatusUnauthorized {
		t.Errorf("without credentials: %v", err)
	}
	admin := connect(t, b.URL, apiclient.Credentials{User: "admin", Password: password})
	must(t, plan(t, s.store, admin, restore.Request{}).Do(t.Context()))
	if acls, _, err := admin.ACLs(t.Context()); err != nil || len(acls) != 1 {
		t.Errorf("ACLs %v, %v", acls, err)
	}
}

func TestA17FailedPartKeepsNoOtherTopicClosed(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{`"name":"a"`, "/topics/a/partitions/", `"name":"of-a"`, "/topics/a/finish"} {
		s, b := newSource(t), nodetest.Start(t).Proxy()
		for i, name := range []string{"a", "b"} {
			s.addTopic(rand.New(rand.NewPCG(1, 1)), name, 1, 1)
			s.doc.Groups = append(s.doc.Groups, manifest.Group{Name: "of-" + name, Offsets: []manifest.Offset{{Topic: name, Offset: s.logs[i].End}}})
		}
		s.cut()
		b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			fails := strings.Contains(r.URL.Path+string(body), failing)
			if fails {
				nodetest.Reject(w, http.StatusRequestEntityTooLarge, "injected")
			}
			return fails
		})
		err := plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{}).Do(t.Context())
		if open := s.checkOpenTopics(b.Broker); open != 1 || !strings.Contains(fmt.Sprint(err), "injected") {
			t.Errorf("a failure at %s left %d topics open, with the error %v", failing, open, err)
		}
	}
}

// A stored ledger may have every reason whole, and so exceed the limit of a peer call.
func TestLargeLedgerIsRestoredInPages(t *testing.T) {
	t.Parallel()
	const retries = 2500
	s, b := newSource(t), nodetest.Start(t).Proxy()
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	first := s.logs[0].Start
	var runs []string
	for i := range topology.Offset(retries) {
		runs = append(runs, fmt.Sprintf(`{"offset":%d,"state":3,"deliveries":1,"due":9000000000000,"reason":"%01000d"}`, first+i, i))
	}
	ledger := fmt.Appendf(nil, `{"next":%d,"runs":[%s]}`, first+retries, strings.Join(runs, ","))
	queue := &topology.Queue{Name: "q", QueueSettings: topology.DefaultQueueSettings("q", false)}
	s.doc.Groups = []manifest.Group{{Name: "q", Queue: queue, Offsets: []manifest.Offset{{Topic: "a", Offset: first, Ledger: ledger}}}}
	s.cut()
	var pages atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		isPage := strings.HasSuffix(r.URL.Path, "/metadata") && r.ContentLength > 1<<20
		if !isPage || pages.Add(1) != 2 {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, "{}") // as if a former leader had taken it
		return true
	})
	must(t, plan(t, s.store, connect(t, b.URL, apiclient.Credentials{}), restore.Request{}).Do(t.Context()))
	var status topology.QueueStatus
	b.Do("GET /v1/queues/q", "", &status)
	if status.Retrying != retries || pages.Load() < 4 {
		t.Errorf("after %d full pages the counts are %+v", pages.Load(), status.QueueCounts)
	}
}
