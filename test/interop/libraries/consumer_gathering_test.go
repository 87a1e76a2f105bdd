//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var gatheringShape = groupShape{partitions: 2, backlog: 1}

// fullBatch is each library's default.
const fullBatch = 500

// gather makes the members wait for batches. It returns the sizes of the first partition's calls, under s.mu.
func (s *groupScene) gather(wait time.Duration) (sizes *[]int) {
	sizes = new([]int)
	s.batches = true
	s.env = []string{fmt.Sprint("BATCH_WAIT=", wait.Seconds())}
	s.respond = func(m *groupMember, topic string, partition int, offsets []int) int {
		s.mu.Lock()
		if partition == 0 {
			*sizes = append(*sizes, len(offsets))
		}
		s.mu.Unlock()
		return s.handle(m, topic, partition, offsets)
	}
	return sizes
}

// largeMegabytes is more than any library gathers.
const largeMegabytes = 40

// produceLarge adds largeMegabytes to one partition, in fewer records than a full batch. It leaves s.end alone.
func (s *groupScene) produceLarge(partition int) {
	path := fmt.Sprintf("/v1/topic/%s/messages?split=lines&partition=%d", s.name, partition)
	large := strings.Repeat("x", 1<<19) + "\n"
	for range largeMegabytes {
		s.broker().Must(s, http.StatusOK, "POST", harness.AdminPort, path, large+large)
	}
}

// A batch spans more responses than a broker keeps apart, and more time than any member's session.
func gatherByTime(s *groupScene) {
	const wait = 35 * time.Second
	sizes := s.gather(wait)
	began := time.Now()
	checkFirstCall := sync.OnceFunc(func() {
		_, committed := s.describe()
		if waited := time.Since(began); waited < wait || committed > 0 {
			s.Errorf("%s: the first call began after %v, with %d records committed", s.name, waited, committed)
		}
	})
	s.intercept = func(int, int) bool {
		checkFirstCall()
		return true
	}
	m := s.register()
	harness.Eventually(s, timeout, s.name+": each partition has a call", func() bool {
		s.produce(1)
		time.Sleep(300 * time.Millisecond) // so that they arrive in separate responses
		s.mu.Lock()
		defer s.mu.Unlock()
		return slices.Min(s.next) > 0
	})
	s.stopInBacklog(m)
	s.Logf("%s: the calls had %v of %d records", s.name, *sizes, s.end)
	if len(*sizes) != 1 || (*sizes)[0] < s.end/2 {
		s.Errorf("%s: want one call with most records", s.name)
	}
}

// A full batch does not wait, and neither does a member that holds much. A stop commits no waiting record.
func gatherBySize(s *groupScene) {
	sizes := s.gather(time.Hour)
	m := s.register()
	s.produce(2 * fullBatch)
	s.awaitReaction("full batches are handled", func() bool { return slices.Min(s.next) == 2*fullBatch })

	s.produceLarge(0)
	s.await("large records are handled", func() bool { return len(*sizes) > 2 })
	s.stopInBacklog(m)
	if got := (*sizes)[:3]; got[0] != fullBatch || got[1] != fullBatch || got[2] < largeMegabytes/2 {
		s.Errorf("%s: the calls had %v records", s.name, *sizes)
	}
}

// A partition that holds much, and keeps failing, does not end the waits of a healthy one.
func gatherBesideFailure(s *groupScene) {
	const healthy, failing = 0, 1
	sizes := s.gather(time.Hour)
	hasFailed := false
	s.intercept = func(partition, _ int) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		hasFailed = hasFailed || partition == failing
		return partition == healthy
	}
	m := s.register()
	s.produceLarge(failing)
	s.await("the large batch fails", func() bool { return hasFailed })

	for range 10 {
		s.produceTo(s.name, healthy, 1)
		time.Sleep(300 * time.Millisecond) // so that they arrive in separate responses
	}
	s.produceTo(s.name, healthy, fullBatch)
	s.await("the healthy partition fills a batch", func() bool { return s.next[healthy] >= fullBatch })
	m.stop(s.T, syscall.SIGTERM)
	if !slices.Equal(*sizes, []int{fullBatch}) {
		s.Errorf("%s: the calls had %v records, want one full batch", s.name, *sizes)
	}
}

// Waiting records follow a seek and a rebalance, although no call has had them.
func gatherThroughEvents(s *groupScene) {
	s.gather(time.Hour)
	first := s.register()
	s.produce(fullBatch + 9)
	s.await("a batch is handled, and the rest waits", func() bool { return slices.Min(s.next) == fullBatch })

	s.mu.Lock()
	s.skipTo = s.end
	s.mu.Unlock()
	s.post(http.StatusOK, "seek", fmt.Sprintf(`"to":"offset","offset":%d,"force":true`, s.end))
	time.Sleep(*reactionLimit / 3) // no request shows that a member has dropped its records
	s.produce(fullBatch + 10)
	s.awaitReaction("the next batch starts at the seek", func() bool { return slices.Min(s.next) == s.end-10 })

	second := s.register()
	s.produce(fullBatch - 10)
	s.awaitReaction("both members fill a batch", func() bool { return slices.Min(s.next) == s.end })
	s.produce(10)
	first.stop(s.T, syscall.SIGTERM)
	s.produce(fullBatch - 10)
	s.finish(second)
}
