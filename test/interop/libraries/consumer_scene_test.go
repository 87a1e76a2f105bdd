//go:build cluster

package libraries

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var reactionLimit = flag.Duration("reaction-limit", 15*time.Second, "for a consumer to react to a change; 5s on a quiet machine")

// consumerPrograms returns the command of each consumer. It reads the topic $GROUP as the group $GROUP.
// Its handler requests $HANDLER/PARTITION/OFFSET, and fails unless the status is 204. The test thus sees
// every call, and decides how it ends.
func consumerPrograms(t *testing.T) map[string][]string {
	self, err := os.Executable()
	check(t, err)
	return map[string][]string{
		"python":     {"python3", "scenario_consumer.py"},
		"asyncio":    {"ASYNC=1", "python3", "scenario_consumer.py"},
		"typescript": {"node", "scenario_consumer.js"},
		"go":         {goConsumerEnv + "=1", self},
	}
}

const (
	groupPartitions = 4
	groupBacklog    = 50                     // records per partition
	handlerTime     = 500 * time.Millisecond // until the scene drains
)

// A groupScene is a consumer group with a backlog. It fails the test if a handler skips a record, or if
// two run on one partition at once.
type groupScene struct {
	*testing.T
	project  *project
	cluster  *harness.Cluster
	language string
	name     string
	urls     []string
	end      int // of each partition

	// Set before the first member starts.
	mayRepeat bool
	intercept func(partition, offset int) (ok bool) // runs in each handler; may be nil

	mu       sync.Mutex
	draining bool
	next     [groupPartitions]int // follows the record that was handled last
	reached  [groupPartitions]int // the highest value of next
	running  [groupPartitions]bool
	repeats  int
	skipTo   int // the target of a forward seek
}

type groupMember struct {
	worker
	calls int // guarded by groupScene.mu
}

func (p *project) newGroupScene(t *testing.T, c *harness.Cluster, scenario, language string) *groupScene {
	s := &groupScene{T: t, project: p, cluster: c, language: language}
	s.name = strings.ReplaceAll(scenario, " ", "-") + "." + language
	for _, b := range c.Live() {
		s.urls = append(s.urls, b.URL(harness.AdminPort, ""))
	}
	s.broker().CreateTopic(t, s.name, groupPartitions, "")
	s.produce(groupBacklog)
	return s
}

func (s *groupScene) broker() *harness.Broker { return s.cluster.Live()[0] }

// produce adds n records to each partition.
func (s *groupScene) produce(n int) {
	for p := range groupPartitions {
		path := fmt.Sprintf("/v1/topic/%s/messages?split=lines&partition=%d", s.name, p)
		s.broker().Must(s, http.StatusOK, "POST", harness.AdminPort, path, strings.Repeat("event\n", n))
	}
	s.end += n
}

// join starts a member, and requires it to work soon after it has registered.
func (s *groupScene) join() *groupMember {
	m := &groupMember{}
	handler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var partition, offset int
		_, err := fmt.Sscanf(r.URL.Path, "/%d/%d", &partition, &offset)
		if err != nil {
			s.Errorf("%s: handler path %s: %v", s.name, r.URL.Path, err)
		}
		w.WriteHeader(s.handle(m, partition, offset))
	}))
	s.Cleanup(handler.Close)

	before, _ := s.describe()
	settings := []string{"SKEIN_URL=" + strings.Join(s.urls, ","), "GROUP=" + s.name, "HANDLER=" + handler.URL}
	m.worker = s.project.start(s.T, append(settings, consumerPrograms(s.T)[s.language]...)...)
	m.Await("it joins "+s.name, func() bool {
		time.Sleep(100 * time.Millisecond) // a description involves every broker
		members, _ := s.describe()
		return members > before
	})
	s.awaitReaction("the new member works", func() bool { return m.calls > 0 })
	return m
}

func (s *groupScene) handle(m *groupMember, partition, offset int) (status int) {
	s.mu.Lock()
	m.calls++
	if s.running[partition] {
		s.Errorf("%s: %d@%d started while another call had its partition", s.name, partition, offset)
	}
	if offset > s.next[partition] && offset != s.skipTo {
		s.Errorf("%s: partition %d skipped from %d to %d", s.name, partition, s.next[partition], offset)
	}
	if offset < s.reached[partition] {
		s.repeats++
	}
	s.running[partition] = true
	draining := s.draining
	s.mu.Unlock()

	ok := s.intercept == nil || s.intercept(partition, offset)
	if ok && !draining {
		time.Sleep(handlerTime)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[partition] = false
	if !ok {
		return http.StatusInternalServerError
	}
	s.next[partition] = offset + 1
	s.reached[partition] = max(s.reached[partition], offset+1)
	return http.StatusNoContent
}

// describe returns the size of the group and the sum of its committed offsets, or zeros after a failure.
func (s *groupScene) describe() (members, committed int) {
	var group struct {
		Members    []struct{}
		Partitions []struct{ Committed int }
	}
	response, err := s.broker().Do("GET", harness.AdminPort, "/v1/groups/"+s.name, nil)
	if err != nil || response.Status != http.StatusOK {
		return 0, 0
	}
	check(s.T, json.Unmarshal([]byte(response.Body), &group))
	for _, p := range group.Partitions {
		committed += p.Committed
	}
	return len(group.Members), committed
}

// await waits for a condition, which runs with s.mu held.
func (s *groupScene) await(what string, ok func() bool) {
	s.Helper()
	harness.Eventually(s, 2*time.Minute, s.name+": "+what, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return ok()
	})
}

func (s *groupScene) awaitReaction(what string, ok func() bool) {
	s.Helper()
	began := time.Now()
	s.await(what, ok)
	took := time.Since(began).Round(time.Millisecond)
	s.Logf("%s: %s after %v", s.name, what, took)
	if took > *reactionLimit {
		s.Errorf("%s: the limit is %v", s.name, *reactionLimit)
	}
}

// drain lets handlers return at once, and waits until all records are handled and committed.
func (s *groupScene) drain() {
	s.Helper()
	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
	s.await("all records are handled", func() bool { return slices.Min(s.next[:]) == s.end })
	harness.Eventually(s, time.Minute, s.name+": all records are committed", func() bool {
		_, committed := s.describe()
		return committed == groupPartitions*s.end
	})
}

// finish drains the scene, and stops its remaining members.
func (s *groupScene) finish(members ...*groupMember) {
	s.Helper()
	s.drain()
	for _, m := range members {
		m.stop(s.T, syscall.SIGTERM)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.repeats > 0 && !s.mayRepeat {
		s.Errorf("%s: %d records were repeated", s.name, s.repeats)
	}
}
