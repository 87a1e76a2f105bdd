//go:build cluster

package libraries

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// These scenarios cross a handler's trouble with a record, the way in which that record arrived, and an
// event while the trouble lasts. One group goes through all deliveries and events, which saves processes.

var eventsShape = groupShape{partitions: 2, backlog: 1}

// A trouble is what the handler does with a bad record, until that is healed.
type trouble int

const (
	fails  trouble = iota
	hangs          // beyond the handler timeout
	isSlow         // it succeeds slowCall after the event
)

const (
	handlerTimeout = 2 * time.Second
	slowCall       = 2 * time.Second // long enough for a member to learn of the event
)

const singly, inBatches = false, true

type delivery struct {
	name         string
	isRedelivery bool
	followers    int // records that are behind it before the event
}

var deliveries = []delivery{
	{name: "a new record", followers: 3},
	{name: "a redelivery", isRedelivery: true},
	{name: "a redelivery before new records", isRedelivery: true, followers: 3},
}

// groupEvents run in this order. The rebalance adds a member, and the stop removes one.
var groupEvents = []struct {
	name          string
	badPartitions int // so many partitions have a bad record
	apply         func(*eventScene)
}{
	{"skip", 1, func(s *eventScene) { s.skip(false) }},
	{"dead letter", 1, func(s *eventScene) { s.skip(true) }},
	{"skip beside a slow call", 1, (*eventScene).skipBesideSlowCall},
	{"skip by the handler", 1, func(s *eventScene) { s.giveUp(statusSkip) }},
	{"dead letter by the handler", 1, func(s *eventScene) { s.giveUp(statusDeadLetter) }},
	{"seek back", 1, (*eventScene).seekBack},
	{"seek forward", 1, (*eventScene).seekForward},
	{"rebalance", 2, (*eventScene).rebalance},
	{"stop", 2, (*eventScene).stopMember},
}

// A recordLog is what has happened to one record since the current step began. groupScene.mu guards it.
type recordLog struct {
	isBad     bool
	verdict   int           // if not 0, the status with which the handler gives it up
	held      chan struct{} // if not nil, its calls wait until this is closed
	callers   []*groupMember
	successes int

	isGivenUp bool // it need not succeed, and only a call that was running may
	mayRepeat bool
}

type eventScene struct {
	*groupScene
	trouble     trouble
	members     []*groupMember
	deadLetters int64 // that the group should have

	// The current step
	step     string
	delivery delivery
	bad      int // the offset of the bad records
	records  [2]map[int]*recordLog
	holding  [2]bool // a call on the partition is being held
}

func throughEvents(trouble trouble, batches bool) func(*groupScene) {
	return func(group *groupScene) {
		s := &eventScene{groupScene: group, trouble: trouble}
		s.respond = s.call
		s.batches = batches
		s.env = []string{"BATCH_WAIT=0.2"}
		if trouble == hangs {
			s.env = append(s.env, fmt.Sprint("HANDLER_TIMEOUT=", handlerTimeout.Seconds()))
		}
		s.forget()
		s.members = append(s.members, s.join())
		s.awaitCommits()

		for _, s.delivery = range deliveries {
			for _, event := range groupEvents {
				s.step = event.name + " at " + s.delivery.name
				s.Log(s.step)
				s.beginTrouble(event.badPartitions)
				event.apply(s)
				s.endTrouble()
			}
		}
		s.members[0].stop(s.T, syscall.SIGTERM)
	}
}

// log requires mu.
func (s *eventScene) log(partition, offset int) *recordLog {
	if s.records[partition][offset] == nil {
		s.records[partition][offset] = &recordLog{}
	}
	return s.records[partition][offset]
}

func (s *eventScene) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *eventScene) forget() {
	s.update(func() { s.records = [2]map[int]*recordLog{{}, {}} })
}

// call is the handler.
func (s *eventScene) call(m *groupMember, _ string, partition int, offsets []int) (status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m.calls++
	if s.holding[partition] && s.trouble != hangs { // the handler timeout frees the partition
		s.Errorf("%s: %d@%v started while another call had its partition", s.step, partition, offsets)
	}
	for offset := s.bad; offset < offsets[0]; offset++ {
		earlier := s.log(partition, offset)
		if earlier.successes == 0 && !earlier.isGivenUp && !s.delivery.isRedelivery {
			s.Errorf("%s: %d@%v overtook offset %d", s.step, partition, offsets, offset)
		}
	}

	var logs []*recordLog
	for _, offset := range offsets {
		r := s.log(partition, offset)
		r.callers = append(r.callers, m)
		logs = append(logs, r)
	}
	for _, r := range logs {
		if r.held != nil {
			s.holding[partition] = true
			waitUnlocked(s.groupScene, r.held)
			s.holding[partition] = false
		}
		switch {
		case r.verdict != 0:
			return r.verdict
		case r.isBad && s.trouble == hangs:
			waitUnlocked(s.groupScene, time.After(2*handlerTimeout))
			return http.StatusInternalServerError
		case r.isBad:
			return http.StatusInternalServerError
		}
	}
	for _, r := range logs {
		r.successes++
	}
	return http.StatusNoContent
}

// waitUnlocked releases s.mu until the channel is ready, or the test ends.
func waitUnlocked[T any](s *groupScene, ready <-chan T) {
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-ready:
	case <-s.Context().Done():
	}
}

// beginTrouble returns when the handler has met a bad record in each of the first partitions.
func (s *eventScene) beginTrouble(partitions int) {
	bad := s.end
	if s.delivery.isRedelivery {
		bad-- // the last step has handled it
	}
	s.forget()
	s.update(func() {
		s.bad = bad
		for p := range partitions {
			r := s.log(p, bad)
			r.isBad = true
			if s.trouble == isSlow {
				r.held = make(chan struct{})
			}
		}
	})

	if !s.delivery.isRedelivery {
		s.produce(1)
	}
	for p := range partitions {
		if s.delivery.isRedelivery {
			s.post(http.StatusNoContent, "redeliver", fmt.Sprintf(`"partition":%d,"offset":%d`, p, bad))
		}
		s.awaitReaction(s.step+": the handler meets the bad record", func() bool { return len(s.log(p, bad).callers) > 0 })
	}
	if s.delivery.followers > 0 {
		s.produce(s.delivery.followers)
	}
}

// endTrouble heals the bad records. All records must then be handled once, unless the event allows otherwise.
func (s *eventScene) endTrouble() {
	s.endSlowCalls()
	s.update(func() {
		for p := range s.partitions {
			s.log(p, s.bad).isBad = false
		}
	})
	s.produce(1)
	s.awaitCommits()

	s.mu.Lock()
	defer s.mu.Unlock()
	for p := range s.partitions {
		for offset := s.bad; offset < s.end; offset++ {
			r := s.log(p, offset)
			wasDelivered := !s.delivery.isRedelivery || offset > s.bad || len(r.callers) > 0
			// On a busy machine, any call can exceed the handler timeout.
			mayRepeat := r.mayRepeat || s.trouble == hangs
			if r.successes == 0 && wasDelivered && !r.isGivenUp {
				s.Errorf("%s: %d@%d was lost", s.step, p, offset)
			}
			if r.successes > 1 && !mayRepeat {
				s.Errorf("%s: %d@%d succeeded %d times", s.step, p, offset, r.successes)
			}
		}
	}
	if r := s.log(0, s.bad); r.isGivenUp && r.successes > 0 && s.trouble != isSlow {
		s.Errorf("%s: the record was handled after it was given up", s.step)
	}
}

// endSlowCalls lets the calls on bad records succeed, after slowCall.
func (s *eventScene) endSlowCalls() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.log(0, s.bad).held == nil {
		return
	}
	waitUnlocked(s.groupScene, time.After(slowCall))
	for p := range s.partitions {
		if r := s.log(p, s.bad); r.isBad {
			r.isBad = false
			r.release()
		}
	}
}

func (r *recordLog) release() {
	close(r.held)
	r.held = nil
}

// awaitCommits waits until the group has no records or redeliveries left.
func (s *eventScene) awaitCommits() {
	s.Helper()
	harness.Eventually(s, time.Minute, s.step+": all records are committed", func() bool {
		time.Sleep(100 * time.Millisecond) // a description involves every broker
		var group struct {
			Partitions []struct{ Committed, Retries int }
		}
		s.broker().MustJSON(s, &group, "GET", harness.AdminPort, "/v1/groups/"+s.name, "")
		finished := 0
		for _, p := range group.Partitions {
			finished += p.Committed - p.Retries
		}
		return finished == s.partitions*s.end
	})
}

// awaitPassing requires that the first partition continues although its bad record is not healed.
func (s *eventScene) awaitPassing() {
	s.endSlowCalls()
	s.produce(1)
	s.awaitReaction(s.step+": the partition continues", func() bool { return s.log(0, s.end-1).successes > 0 })
}

// awaitRetry requires that a bad record runs again, once its running call has ended.
func (s *eventScene) awaitRetry(what string, isRetried func(*recordLog) bool) {
	if s.trouble == isSlow { // that call succeeds
		return
	}
	s.awaitReaction(s.step+": "+what, func() bool { return isRetried(s.log(0, s.bad)) || isRetried(s.log(1, s.bad)) })
}

// revoke notes that an operator takes back the records of the first partition. A running call may finish them.
func (s *eventScene) revoke(givenUpBelow int) {
	s.update(func() {
		for offset := s.bad; offset < s.end; offset++ {
			r := s.log(0, offset)
			r.isGivenUp = offset < givenUpBelow
			r.mayRepeat = s.trouble == isSlow
		}
	})
}

func (s *eventScene) skip(deadLetter bool) {
	s.revoke(s.bad + 1)
	s.post(http.StatusNoContent, "skip", fmt.Sprintf(`"partition":0,"offset":%d,"deadLetter":%t`, s.bad, deadLetter))
	s.awaitPassing()
	if deadLetter {
		s.awaitDeadLetter()
	}
}

func (s *eventScene) awaitDeadLetter() {
	s.deadLetters++
	harness.Eventually(s, time.Minute, s.step+": the dead letter is written", func() bool {
		var topic harness.Topic
		response, err := s.broker().Do("GET", harness.AdminPort, "/v1/topics/dlq."+s.name, nil)
		check(s.T, err)
		if response.Status != http.StatusOK {
			return false
		}
		check(s.T, json.Unmarshal([]byte(response.Body), &topic))
		var letters int64
		for _, p := range topic.Logs {
			letters += p.HighWatermark
		}
		return letters == s.deadLetters
	})
}

// A member cannot drop all its records while a call runs, so it takes another path.
func (s *eventScene) skipBesideSlowCall() {
	s.awaitReaction(s.step+": the other partition is idle", func() bool { return s.end-1 == s.bad || s.log(1, s.end-1).successes > 0 })
	var slow *recordLog
	s.update(func() {
		slow = s.log(1, s.end)
		slow.held = make(chan struct{})
		// Go gives back all records of a broker in order to drop a redelivery.
		slow.mayRepeat = s.language == "go" && s.delivery.isRedelivery
	})
	s.produce(1)
	s.awaitReaction(s.step+": the slow call runs", func() bool { return s.holding[1] })
	s.skip(false)
	s.update(slow.release)
}

// giveUp makes the handler ask for a skip or a dead letter.
func (s *eventScene) giveUp(status int) {
	s.update(func() {
		r := s.log(0, s.bad)
		r.verdict = status
		r.isGivenUp = true
	})
	s.awaitPassing()
	if status == statusDeadLetter {
		s.awaitDeadLetter()
	}
}

// The member may finish records before it learns of the seek.
func (s *eventScene) seek(offset int) {
	s.update(func() {
		for offset := s.bad; offset <= s.end; offset++ {
			s.log(0, offset).mayRepeat = true
		}
	})
	s.post(http.StatusOK, "seek", fmt.Sprintf(`"partition":0,"to":"offset","offset":%d,"force":true`, offset))
}

func (s *eventScene) seekBack() {
	s.revoke(0)
	s.seek(s.bad)
}

// A seek passes new records, but keeps a redelivery.
func (s *eventScene) seekForward() {
	s.revoke(s.end)
	s.update(func() { s.log(0, s.bad).isGivenUp = !s.delivery.isRedelivery })
	s.seek(s.end)
	if !s.delivery.isRedelivery {
		s.awaitPassing()
	}
}

func (s *eventScene) rebalance() {
	second := s.register()
	s.members = append(s.members, second)
	s.awaitRetry("a bad record moves to the new member", func(r *recordLog) bool { return slices.Contains(r.callers, second) })
}

func (s *eventScene) stopMember() {
	leaving, staying := s.members[0], s.members[1]
	s.members = s.members[1:]
	check(s.T, leaving.cmd.Process.Signal(syscall.SIGTERM))
	s.endSlowCalls()
	leaving.wantSuccess(s.T)
	s.awaitRetry("the other member takes over", func(r *recordLog) bool {
		return r.callers[0] == leaving && slices.Contains(r.callers, staying)
	})
}
