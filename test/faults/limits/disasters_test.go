//go:build faults

package limits

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	margin = 2_000_000_000 // so that offsets have ten digits and more
	// patience bounds each wait, in virtual time.
	patience = 5 * time.Minute
	// oneWay is the delay between brokers, so that round trips count toward the patience.
	oneWay = 250 * time.Microsecond
)

var disasters = flag.String("disasters", "failover,restore,recovery,failover,restore,restart", "what each load goes through, in order")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// load is state at a limit.
type load struct {
	flags []string // of every broker
	// create runs at the first site. use is optional, and runs before each disaster.
	create, use func(*site)
	// problem returns what a site lacks of the state, or nil.
	problem func(*site) error
}

// survive takes a load through the disasters. A recovery or a restore must be the first, or directly
// follow a disaster that starts a new site.
func survive(t *testing.T, l load) {
	nodetest.Bubble(t, func(t *testing.T) {
		sequence := strings.Split(*disasters, ",")
		s := startSite(t, l, sequence[0], nil)
		l.create(s)
		for i, disaster := range sequence {
			next := ""
			if i+1 < len(sequence) {
				next = sequence[i+1]
			}
			if l.use != nil {
				l.use(s)
			}
			s.checkLoad("before the " + disaster)
			switch disaster {
			case "failover":
				s = s.failOver(next)
			case "restore":
				s = s.restore(next)
			case "recovery":
				s.loseMajority()
			case "restart":
				s.Kill(0)
				s.Start(0)
			default:
				t.Fatalf("unknown disaster %q", disaster)
			}
			s.checkLoad("after the " + disaster)
		}
	})
}

// site is a cluster. Requests go to broker 0, which survives a recovery.
type site struct {
	*nodetest.Cluster
	t          *testing.T
	load       load
	archiveURL string
}

// startSite starts the smallest cluster that can go through the next disaster. It is a standby unless
// primary is nil.
func startSite(t *testing.T, l load, next string, primary *site) *site {
	s := &site{t: t, load: l}
	size := 1
	flags := append([]string{"--flush=always"}, l.flags...)
	switch next {
	case "recovery":
		size = 3
	case "restore":
		s.archiveURL = "file://" + filepath.ToSlash(t.TempDir())
		flags = append(flags, "--archive-url="+s.archiveURL)
	}
	if primary == nil {
		s.Cluster = nodetest.StartCluster(t, size, flags...)
		return s
	}
	const link = "links: [{name: main, servers: '%s:9092', http-servers: %q, topics: '*', jobs: true}]"
	file := filepath.Join(t.TempDir(), "links.yaml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, link, primary.Host(0), primary.URL(0)), 0o600))
	s.Cluster = nodetest.StartStandby(t, primary.Cluster, size, append(flags, "--links-file="+file)...)
	return s
}

func (s *site) api() *nodetest.API { return s.API(s.t).At(s.URL(0)) }

// get decodes a response into v.
func (s *site) get(path string, v any) error {
	r, err := s.api().Try("GET "+path, "")
	if err != nil {
		return err
	}
	if r.Status != http.StatusOK {
		return fmt.Errorf("GET %s: %d %s", path, r.Status, r.Body)
	}
	return json.Unmarshal([]byte(r.Body), v)
}

// await waits until problem returns nil, and reports its last result otherwise.
func (s *site) await(what string, problem func() error) {
	s.t.Helper()
	began := time.Now()
	for err := problem(); err != nil; err = problem() {
		if time.Since(began) > patience {
			s.t.Fatalf("waited %s for %s: %.2000v", patience, what, err)
		}
		time.Sleep(2 * time.Second) // responses are large
	}
	s.t.Logf("waited %s for %s", time.Since(began).Round(time.Second), what)
}

func (s *site) checkLoad(when string) {
	s.t.Helper()
	s.await("the load "+when, func() error { return s.load.problem(s) })
}

// destroy ends a site, and frees its disks.
func (s *site) destroy() {
	for i := range s.Size() {
		s.Kill(i)
	}
	for i := range s.Size() {
		s.Stop(i)
		must(s.t, os.RemoveAll(s.DataDir(i)))
	}
}

// failOver replaces s with a standby, once that has copied everything.
func (s *site) failOver(next string) *site {
	standby := startSite(s.t, s.load, next, s)
	standby.await("the link", standby.linkProblem)
	standby.checkLoad("at the standby")
	s.destroy()
	standby.await("all topics to open", standby.requestFailover)
	return standby
}

func (s *site) linkProblem() error {
	var links []report.Link
	if err := s.get("/v1/links", &links); err != nil {
		return err
	}
	link := links[0]
	if link.Sync.Time.IsZero() || len(link.Sync.Problems) > 0 {
		return fmt.Errorf("the metadata is not copied: %q", link.Sync.Problems)
	}
	for _, topic := range link.Topics {
		lag, known := topic.Lag()
		if lag > 0 || !known {
			return fmt.Errorf("topic %s has a lag of %d: %+v", topic.Name, lag, topic.Problem())
		}
	}
	return nil
}

// requestFailover reports a topic that is still closed. A request opens topics for only a few seconds,
// so the command repeats it too.
func (s *site) requestFailover() error {
	var outcomes []report.Outcome
	s.Broker(0).Do("POST /v1/links/main/failover", fmt.Sprintf(`{"margin":%d}`, margin), &outcomes)
	for _, o := range outcomes {
		if o.Problem != "" {
			return fmt.Errorf("topic %s: %s", o.Topic, o.Problem)
		}
	}
	return nil
}

// restore replaces s with a cluster that is restored from a new cut.
func (s *site) restore(next string) *site {
	t := s.t
	s.Broker(0).Do("POST /v1/backups", "", nil)
	s.destroy()

	restored := startSite(t, s.load, next, nil)
	store, err := objectstore.Open(objectstore.Config{URL: s.archiveURL})
	must(t, err)
	client, err := apiclient.New(apiclient.Config{Brokers: restored.URL(0), Transport: restored.HTTP.Transport})
	must(t, err)
	defer client.Close()
	target, err := restore.Inspect(t.Context(), client)
	must(t, err)
	plan, err := restore.NewPlan(t.Context(), store, restore.Request{Margin: margin}, target)
	must(t, err)
	run := restore.Run{Plan: plan, Store: store, Client: client, Patience: patience, Warn: func(text string) { t.Error(text) }}
	must(t, run.Do(t.Context()))
	return restored
}

// loseMajority recovers a cluster of three from broker 0. Once that has the load, the others return
// with new disks.
func (s *site) loseMajority() {
	s.AwaitSettled()
	var view core.ClusterInfo
	s.Broker(0).Do("GET /v1/cluster", "", &view)
	lost := slices.DeleteFunc(view.Ranges[0].Generation.Replicas, func(r topology.Replica) bool { return r.Ordinal == 0 })
	request, err := json.Marshal(map[string]any{"lost": lost, "margin": margin})
	must(s.t, err)
	s.Kill(1)
	s.Kill(2)
	time.Sleep(5 * time.Second) // broker 0 notices
	s.Broker(0).Do("POST /v1/cluster/recover", string(request), nil)
	s.checkLoad("at the survivor")

	for _, i := range []int{1, 2} {
		s.Slow(i, oneWay)
		s.ReplaceDisk(i)
	}
	s.await("the new disks to have the internal logs", s.incompleteRange)
}

// incompleteRange reports a range that lacks a replica, or whose leader cannot serve groups yet.
func (s *site) incompleteRange() error {
	for i := range s.Size() {
		r, err := s.API(s.t).At(s.URL(i)).Try("GET /healthz/ready?caughtUp=true", "")
		if err != nil {
			return err
		}
		if r.Status != http.StatusOK {
			return fmt.Errorf("broker %d: %s", i, r.Body)
		}
	}
	var view core.ClusterInfo
	if err := s.get("/v1/cluster", &view); err != nil {
		return err
	}
	for _, r := range view.Ranges {
		if len(r.Generation.Replicas) < s.Size() {
			return fmt.Errorf("range %d has the replicas %v", r.Generation.Start, r.Generation.Replicas)
		}
	}
	return nil
}
