//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// consumerScenarios run against every consumer. The slowest are first. A scenario with a fault has a
// cluster of its own, in which all consumers meet the fault together.
var consumerScenarios = []struct {
	name  string
	run   func(*groupScene)
	fault func(*testing.T, *harness.Cluster)
	shape groupShape
}{
	{name: "events at a hanging call", run: throughEvents(hangs, singly), shape: eventsShape},
	{name: "events at a hanging batch", run: throughEvents(hangs, inBatches), shape: eventsShape},
	{name: "events at a slow call", run: throughEvents(isSlow, singly), shape: eventsShape},
	{name: "events at a slow batch", run: throughEvents(isSlow, inBatches), shape: eventsShape},
	{name: "events at a failing call", run: throughEvents(fails, singly), shape: eventsShape},
	{name: "events at a failing batch", run: throughEvents(fails, inBatches), shape: eventsShape},
	{name: "failing handler", run: failingHandler},
	{name: "slow handler", run: slowHandler},
	{name: "crash", run: crashedMember},
	{name: "scaling", fault: scaleOutAndIn},
	{name: "broker kill", fault: killBroker},
	{name: "hung call in a rebalance", run: hungCallInRebalance},
	{name: "200 partitions", run: manyPartitions, shape: groupShape{200, 1000, 25 * time.Millisecond}},
	{name: "quiet topic", run: backlogBesideQuietTopic, shape: groupShape{12, 20_000, 50 * time.Millisecond}},
	{name: "uneven traffic", run: unevenTraffic, shape: groupShape{groupPartitions, 1, 50 * time.Millisecond}},
	{name: "cost per call", run: costPerCall, shape: groupShape{partitions: groupPartitions, backlog: 1}},
	{name: "gathering by time", run: gatherByTime, shape: gatheringShape},
	{name: "gathering by size", run: gatherBySize, shape: gatheringShape},
	{name: "gathering beside a failure", run: gatherBesideFailure, shape: gatheringShape},
	{name: "gathering through events", run: gatherThroughEvents, shape: gatheringShape},
	{name: "joining a backlog", run: joinBacklog},
	{name: "stop", run: stoppedMember},
	{name: "seek", run: forcedSeek},
	{name: "dropped connections", run: droppedConnections},
	{name: "wrong certificate", run: wrongCertificateInGroup},
}

func TestConsumers(t *testing.T) {
	p := newProject(t, harness.Root())
	// A leader change repeats records, so a busy machine must not cause one in the scenarios without a fault.
	shared := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_FAILURE_TIMEOUT": "1m"}})
	shared.WaitWhole(t, time.Minute)
	// The scenarios mostly wait, so t.Parallel would run too few at a time.
	slots := make(chan struct{}, 18)
	var running sync.WaitGroup
	start := func(name string, test func(*testing.T)) {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(name, test)
		})
	}
	for _, scenario := range consumerScenarios {
		if scenario.fault != nil {
			start(scenario.name, func(t *testing.T) { p.consumeThrough(t, scenario.name, scenario.fault) })
			continue
		}
		for language := range consumerPrograms(t) {
			start(scenario.name+"/"+language, func(t *testing.T) {
				scenario.run(p.newGroupScene(t, shared, scenario.name, language, scenario.shape))
			})
		}
	}
	start("mixed group", func(t *testing.T) { mixedGroup(p.newGroupScene(t, shared, "mixed", "all", groupShape{})) })
	running.Wait()
}

// A record is retried in place for longer than a queue would take to dead-letter it. It also fails until
// the other partitions are done.
func failingHandler(s *groupScene) {
	firstFailure := sync.OnceValue(time.Now)
	s.intercept = func(partition, offset int) bool {
		if partition != 0 || offset != 3 {
			return true
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		othersDone := slices.Min(s.next[1:]) == s.end
		return time.Since(firstFailure()) > 40*time.Second && othersDone
	}
	s.draining = true
	s.finish(s.join())
}

// A call that outlasts every consumer's session timeout costs no partition.
func slowHandler(s *groupScene) {
	s.intercept = func(partition, offset int) bool {
		if partition == 0 && offset == groupBacklog-2 {
			time.Sleep(35 * time.Second)
		}
		return true
	}
	s.finish(s.join(), s.join())
}

func crashedMember(s *groupScene) {
	s.mayRepeat = true
	first := s.join()
	second := s.join()
	first.Kill()
	s.finish(second)
}

func joinBacklog(s *groupScene) {
	first := s.join()
	s.await("the first member is busy", func() bool { return first.calls > 3 })
	s.finish(first, s.join())
}

func stoppedMember(s *groupScene) {
	first := s.join()
	s.await("the first member is busy", func() bool { return first.calls > 3 })
	first.stop(s.T, syscall.SIGTERM)
	s.finish(s.join())
}

// A seek takes effect although the member has fetched the whole backlog.
func forcedSeek(s *groupScene) {
	s.mayRepeat = true
	m := s.join()
	s.await("the member is busy", func() bool { return m.calls > 3 })
	seek := func(offset int) {
		s.post(http.StatusOK, "seek", fmt.Sprintf(`"to":"offset","offset":%d,"force":true`, offset))
	}

	const last = groupBacklog - 1
	s.mu.Lock()
	s.skipTo = last
	s.mu.Unlock()
	seek(last)
	s.awaitReaction("the member skips ahead", func() bool { return slices.Max(s.next) == s.end })
	s.drain()

	seek(0)
	s.await("all records are replayed", func() bool { return s.repeats >= groupPartitions*s.end })
	s.finish(m)
}

func droppedConnections(s *groupScene) {
	gateway := startNATGateway(s.T, s.broker().Addr(harness.AdminPort))
	s.urls = []string{gateway.url}
	m := s.join()
	s.drain()
	gateway.forgetConnections()
	s.produce(5)
	s.awaitReaction("the member continues", func() bool { return slices.Max(s.next) > groupBacklog })
	s.finish(m)
}

func wrongCertificateInGroup(s *groupScene) {
	s.mayRepeat = true // the fault may outlast the session
	front := startTLSFront(s.T, "127.0.0.1:0", proxyTo(s.broker()))
	s.env = front.env
	m := s.join()
	s.drain()
	front.showUntrusted(m.worker, func() { s.produce(5) })
	s.produce(5)
	s.finish(m)
}

func mixedGroup(s *groupScene) {
	s.produce(groupBacklog)
	var members []*groupMember
	for language := range consumerPrograms(s.T) {
		s.language = language
		members = append(members, s.join())
	}
	members[0].stop(s.T, syscall.SIGTERM)
	s.finish(members[1:]...)
}

// consumeThrough applies a fault while each consumer is working on a backlog.
func (p *project) consumeThrough(t *testing.T, name string, fault func(*testing.T, *harness.Cluster)) {
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 4})
	members := map[*groupScene]*groupMember{}
	for language := range consumerPrograms(t) {
		s := p.newGroupScene(t, c, name, language, groupShape{})
		s.mayRepeat = true
		members[s] = s.join()
	}
	fault(t, c)
	for s, m := range members {
		s.produce(5)
		s.finish(m)
	}
}

func killBroker(t *testing.T, c *harness.Cluster) {
	c.Kill(0)
	c.WaitServing(t, time.Minute)
}

func scaleOutAndIn(t *testing.T, c *harness.Cluster) {
	c.Resize(t, 4, timeout)
	harness.Eventually(t, timeout, "the new broker leads", func() bool { return c.Leads(3) > 0 })
	c.Resize(t, 3, timeout)
}
