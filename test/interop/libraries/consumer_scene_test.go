//go:build cluster

package libraries

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var reactionLimit = flag.Duration("reaction-limit", 15*time.Second, "for a consumer to react to a change; 5s on a quiet machine")

// consumerPrograms returns the command of each consumer. It reads $TOPICS as the group $GROUP, in batches
// if $BATCHES is set. Its handler requests $HANDLER/TOPIC/PARTITION/OFFSET,OFFSET..., and fails unless the
// status is 204. The test thus sees every call, and decides how it ends. Each runs two calls at a time.
// $HANDLER_TIMEOUT and $BATCH_WAIT set those options, in seconds.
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

// These statuses make a handler give up its records.
const (
	statusSkip       = http.StatusGone
	statusDeadLetter = http.StatusUnprocessableEntity
)

const (
	groupPartitions = 4
	groupBacklog    = 50                     // records per partition
	handlerTime     = 500 * time.Millisecond // until the scene drains
)

// A groupShape is the topic with which a scene starts. The zero value has the constants above.
type groupShape struct {
	partitions  int
	backlog     int // records per partition
	handlerTime time.Duration
}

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
	groupShape

	// Set before the first member starts.
	env        []string // overrides the members' settings
	mayRepeat  bool
	batches    bool
	quietTopic string                                // a second topic, whose records are only counted
	intercept  func(partition, offset int) (ok bool) // runs in each handler; may be nil
	// respond decides each call. The default is handle.
	respond func(m *groupMember, topic string, partition int, offsets []int) (status int)

	mu       sync.Mutex
	draining bool
	next     []int // follows the record that was handled last
	reached  []int // the highest value of next
	running  []bool
	quiet    int // records of quietTopic that were handled
	repeats  int
	skipTo   int // the target of a forward seek
}

type groupMember struct {
	worker
	calls int // guarded by groupScene.mu
}

func (p *project) newGroupScene(t *testing.T, c *harness.Cluster, scenario, language string, shape groupShape) *groupScene {
	shape = cmp.Or(shape, groupShape{groupPartitions, groupBacklog, handlerTime})
	s := &groupScene{T: t, project: p, cluster: c, language: language, groupShape: shape}
	s.respond = s.handle
	s.next = make([]int, s.partitions)
	s.reached = make([]int, s.partitions)
	s.running = make([]bool, s.partitions)
	s.name = strings.ReplaceAll(scenario, " ", "-") + "." + language
	for _, b := range c.Live() {
		s.urls = append(s.urls, b.URL(harness.AdminPort, ""))
	}
	s.broker().CreateTopic(t, s.name, s.partitions, "")
	s.produce(s.backlog)
	return s
}

func (s *groupScene) broker() *harness.Broker { return s.cluster.Live()[0] }

// produce adds n records to each partition.
func (s *groupScene) produce(n int) {
	for p := range s.partitions {
		s.produceTo(s.name, p, n)
	}
	s.end += n
}

// produceTo adds n records to one partition. The caller keeps s.end true.
func (s *groupScene) produceTo(topic string, partition, n int) {
	path := fmt.Sprintf("/v1/topic/%s/messages?split=lines&partition=%d", topic, partition)
	s.broker().Must(s, http.StatusOK, "POST", harness.AdminPort, path, strings.Repeat("event\n", n))
}

// join starts a member, and requires it to work soon after it has registered.
func (s *groupScene) join() *groupMember {
	m := s.register()
	s.awaitReaction("the new member works", func() bool { return m.calls > 0 })
	return m
}

// register starts a member, and waits until the group has it.
func (s *groupScene) register() *groupMember {
	m := &groupMember{}
	routes := http.NewServeMux()
	routes.HandleFunc("/{topic}/{partition}/{offsets}", func(w http.ResponseWriter, r *http.Request) {
		numbers := s.parseNumbers(r.PathValue("partition") + "," + r.PathValue("offsets"))
		w.WriteHeader(s.respond(m, r.PathValue("topic"), numbers[0], numbers[1:]))
	})
	handler := httptest.NewServer(routes)
	s.Cleanup(handler.Close)

	before, _ := s.describe()
	topics := strings.TrimSuffix(s.name+","+s.quietTopic, ",")
	settings := []string{"SKEIN_URL=" + strings.Join(s.urls, ","), "GROUP=" + s.name, "TOPICS=" + topics, "HANDLER=" + handler.URL}
	if s.batches {
		settings = append(settings, "BATCHES=1")
	}
	m.worker = s.project.start(s.T, slices.Concat(settings, s.env, consumerPrograms(s.T)[s.language])...)
	m.Await("it joins "+s.name, func() bool {
		time.Sleep(100 * time.Millisecond) // a description involves every broker
		members, _ := s.describe()
		return members > before
	})
	return m
}

func (s *groupScene) parseNumbers(list string) (numbers []int) {
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil {
			s.Errorf("%s: a handler's path: %v", s.name, err)
		}
		numbers = append(numbers, n)
	}
	return numbers
}

func (s *groupScene) handle(m *groupMember, topic string, partition int, offsets []int) (status int) {
	s.mu.Lock()
	m.calls++
	if topic == s.quietTopic {
		s.quiet += len(offsets)
		s.mu.Unlock()
		return http.StatusNoContent
	}
	offset := offsets[0]
	end := offset + len(offsets)
	if !slices.IsSorted(offsets) || offsets[len(offsets)-1] != end-1 {
		s.Errorf("%s: a batch of partition %d has the offsets %v", s.name, partition, offsets)
	}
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
		time.Sleep(s.handlerTime)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[partition] = false
	if !ok {
		return http.StatusInternalServerError
	}
	s.next[partition] = end
	s.reached[partition] = max(s.reached[partition], end)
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

// post makes an operator's request about the group. fields are the JSON fields after the topic.
func (s *groupScene) post(status int, action, fields string) {
	s.Helper()
	body := fmt.Sprintf(`{"topic":%q,%s}`, s.name, fields)
	s.broker().Must(s, status, "POST", harness.AdminPort, "/v1/groups/"+s.name+"/"+action, body)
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
	s.await("all records are handled", func() bool { return slices.Min(s.next) == s.end })
	harness.Eventually(s, time.Minute, s.name+": all records are committed", func() bool {
		_, committed := s.describe()
		return committed == s.partitions*s.end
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
