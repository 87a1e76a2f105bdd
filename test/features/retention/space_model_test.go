//go:build integration

package retention

import (
	"cmp"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The model fills disks with a random mix of topics, one step a second, and knows what was accepted:
//
//   - A topic is rejected only if it holds a tenth of what the largest holds on some disk.
//   - Light topics take every write, so no range loses its majority to full disks.
//   - Every accepted job is finished in the end, is still delayed, or has or awaits an open letter.
//   - A group misses a record only by the topic's own limit or for lack of space, and is told so.
func TestSpaceModel(t *testing.T) {
	integration.Simulation(t)
	for _, seed := range seeds.Range(1, 1) {
		for _, size := range []int{1, 5} {
			t.Run(fmt.Sprintf("seed %d on %d", seed, size), func(t *testing.T) {
				run(t, size, func(c *cluster) { newSpaceModel(c, seed).run() }, "--reserve-bytes=2MiB", "--retention-age=5s")
			})
		}
	}
}

// A habit is how the readers of a topic behave.
type habit string

const (
	noReader      habit = "unread"
	absentGroup   habit = "absent" // returns at the end
	promptWorkers habit = "prompt"
	distantJob    habit = "distant" // prompt, but the first job of each partition is delayed by a year
	absentWorkers habit = "forgotten"
	failingJobs   habit = "failing"
)

func (h habit) hasQueue() bool { return h != noReader && h != absentGroup }

type modelTopic struct {
	name        string
	habit       habit
	partitions  int
	hasOwnLimit bool
	isLight     bool

	accepted []int64 // by partition
	rejected int
	delayed  int
	settled  map[string]bool // by job id
	dead     int64

	hadStuckLetters bool
}

type spaceModel struct {
	*cluster
	random   *rand.Rand
	payloads *rand.ChaCha8
	topics   []*modelTopic
	wasTight bool // some disk has had under three fifths of it free, near where holds give way on so small a disk
}

func newSpaceModel(c *cluster, seed uint64) *spaceModel {
	m := &spaceModel{cluster: c, random: rand.New(rand.NewPCG(seed, uint64(c.Size()))), payloads: rand.NewChaCha8([32]byte{})}
	const longRetention = `"retentionMs":86400000`
	habits := []habit{noReader, absentGroup, promptWorkers, distantJob, absentWorkers, failingJobs}
	limits := []string{"", "", longRetention, `"retentionMs":10000`}

	// The first topic grows without end, so that every run meets a shortage.
	switch cause := pick(m.random, []habit{noReader, distantJob, absentWorkers, failingJobs}); cause {
	case noReader:
		m.addTopic(cause, longRetention, false)
	default:
		m.addTopic(cause, "", false)
	}
	m.addTopic(absentGroup, "", false)
	for range m.random.IntN(3) {
		m.addTopic(pick(m.random, habits), pick(m.random, limits), false)
	}
	m.addTopic(absentGroup, "", true)
	for range 1 + m.random.IntN(2) {
		m.addTopic(pick(m.random, habits), pick(m.random, limits), true)
	}
	for i := range c.Size() {
		c.Machine(i).SetFreeSpace(24<<20 + m.random.Int64N(20<<20))
	}
	return m
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

func (m *spaceModel) addTopic(h habit, limit string, isLight bool) {
	t := &modelTopic{
		name: fmt.Sprintf("%s%d", h, len(m.topics)), habit: h, partitions: 1 + m.random.IntN(2*m.Size()),
		hasOwnLimit: limit != "", isLight: isLight, settled: map[string]bool{},
	}
	t.accepted = make([]int64, t.partitions)
	m.topics = append(m.topics, t)
	m.t.Logf("topic %s: %d partitions, light %t, settings {%s}", t.name, t.partitions, isLight, limit)
	m.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d,"config":{%s}}`, t.name, t.partitions, limit))
	switch {
	case h == absentGroup:
		m.nativeGroup(t.name).catchUp()
	case h.hasQueue():
		m.createPlainQueue(t.name, t.name)
	}
	if h == distantJob {
		for p := range t.partitions {
			m.ok(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d&delay=365d", t.name, p), "1")
			t.accepted[p]++
			t.delayed++
		}
	}
}

func (m *spaceModel) run() {
	const stepsInShortage, maxSteps = 40, 800
	remaining := stepsInShortage
	for step := 0; remaining > 0; step++ {
		if step == maxSteps {
			m.t.Fatal("no write was ever rejected")
		}
		for _, t := range m.topics {
			m.write(t)
			if t.habit.hasQueue() && t.habit != absentWorkers {
				m.work(t, "0s")
			}
			if t.habit == failingJobs && m.queue(t.name).StuckDeadLetters > 0 {
				t.hadStuckLetters = true
			}
		}
		m.watchDisks()
		if step%5 == 0 {
			m.checkEarlyLoss()
		}
		if m.topics[0].rejected > 0 || m.topics[0].hadStuckLetters {
			remaining--
		}
		time.Sleep(time.Second)
	}
	for _, t := range m.topics { // on disks that are still short
		m.t.Logf("topic %s: accepted %v, rejected %d", t.name, t.accepted, t.rejected)
		if t.habit.hasQueue() {
			m.checkJobs(t)
		} else if t.habit == absentGroup {
			m.checkGroup(t)
		}
	}
}

func (m *spaceModel) write(t *modelTopic) {
	value := make([]byte, 50+m.random.IntN(100))
	// A small topic takes every write, so jobs that wait for their letters would fill the rest of the disk.
	isThrottled := t.hadStuckLetters && !m.isLarge(t)
	if !t.isLight && !isThrottled {
		value = make([]byte, 64<<10+m.random.IntN(192<<10))
	}
	_, _ = m.payloads.Read(value) // it never fails
	p := m.random.IntN(t.partitions)
	r := m.api.Do(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", t.name, p), string(value), "Content-Type", "application/octet-stream")
	if r.Status == http.StatusOK {
		t.accepted[p]++
		return
	}
	t.rejected++
	if r.Status != http.StatusInsufficientStorage || t.isLight || !m.isLarge(t) {
		m.t.Fatalf("%s/%d got status %d: %s", t.name, p, r.Status, r.Body)
	}
	for _, other := range m.topics {
		if other != t && strings.Contains(r.Body, other.name) || strings.Contains(r.Body, "dlq.") {
			m.t.Fatalf("the producer of %s learns of another topic: %s", t.name, r.Body)
		}
	}
}

// isLarge reports whether the files of a topic take a tenth of the largest on some disk.
func (m *spaceModel) isLarge(t *modelTopic) bool {
	topics := nodetest.Decode[struct{ Topics []core.TopicInfo }](m.t, m.ok("GET /v1/topics", "")).Topics
	for broker := range m.Size() {
		var own, largest int64
		for _, info := range topics {
			bytes := directorySize(filepath.Join(m.DataDir(broker), "data", "logs", info.ID.String()))
			largest = max(largest, bytes)
			if info.Name == t.name {
				own = bytes
			}
		}
		if own > 0 && own*10 >= largest {
			return true
		}
	}
	return false
}

func directorySize(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // files come and go
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// work settles the jobs of one receive, and returns their number.
func (m *spaceModel) work(t *modelTopic, wait string) int {
	r := m.ok(fmt.Sprintf("POST /v1/queues/%[1]s/receive?topic=%[1]s&maxRecords=20&wait=%[2]s", t.name, wait), "")
	if r.Status == http.StatusNoContent {
		return 0
	}
	jobs := nodetest.Decode[[]struct{ ID, Receipt string }](m.t, r)
	for _, job := range jobs {
		t.settled[job.ID] = true
		if t.habit == failingJobs {
			m.ok("POST /v1/queues/"+t.name+"/nack?dead=true&receipt="+job.Receipt, "")
			t.dead++
		} else {
			m.ok("POST /v1/queues/"+t.name+"/ack?receipt="+job.Receipt, "")
		}
	}
	return len(jobs)
}

func (m *spaceModel) checkJobs(t *modelTopic) {
	for m.work(t, "3s") > 0 {
		continue
	}
	var accepted int
	for _, n := range t.accepted {
		accepted += int(n)
	}
	q := m.queue(t.name)
	if len(t.settled)+t.delayed != accepted || q.Delayed != int64(t.delayed) || q.Lost != 0 {
		m.t.Errorf("%s accepted %d jobs and delivered %d; its queue has %+v", t.name, accepted, len(t.settled), q.QueueCounts)
	}
	m.await("a written or stuck letter for each dead job of "+t.name, func() bool {
		return m.letters(t.name)+int64(m.queue(t.name).StuckDeadLetters) == t.dead
	})
}

// watchDisks follows the writes of each step, because a broker frees space before the next one.
func (m *spaceModel) watchDisks() {
	for i := 0; i < m.Size() && !m.wasTight; i++ {
		free, total := m.Machine(i).Space()
		m.wasTight = free < total*3/5
	}
}

// checkEarlyLoss fails if the default age has deleted an unread record while every disk had room.
func (m *spaceModel) checkEarlyLoss() {
	for _, t := range m.topics {
		if t.habit != absentGroup || t.hasOwnLimit || m.wasTight {
			continue
		}
		for _, log := range nodetest.Decode[core.TopicInfo](m.t, m.ok("GET /v1/topics/"+t.name, "")).Logs {
			if log.Start > 0 {
				m.t.Fatalf("%s/%d has lost %d unread records, although no disk lacked space", t.name, log.Partition, log.Start)
			}
		}
	}
}

// checkGroup returns an absent group, which must get each record or be told of its loss.
func (m *spaceModel) checkGroup(t *modelTopic) {
	type pollResult struct {
		Batches []struct {
			Partition int
			Records   []struct{ Offset int64 }
		}
	}
	isAccounted := make([][]bool, t.partitions)
	for p, n := range t.accepted {
		isAccounted[p] = make([]bool, n)
	}
	api := m.api.At(m.URL(0))
	api.Want(200, fmt.Sprintf("PUT /v1/consumer/register?consumerId=%[1]s&group=%[1]s&topic=%[1]s", t.name), "")
	ack := "none"
	for emptyPolls := 0; emptyPolls < 3; {
		r := api.Do("POST /v1/consumer/poll?wait=1s&consumerId="+t.name+"&ack="+ack, "", "Accept", "application/vnd.skein.poll+json")
		ack = cmp.Or(r.Header.Get("Skein-Poll-Id"), ack)
		for skip := range strings.FieldsFuncSeq(r.Header.Get("Skein-Skipped"), func(r rune) bool { return r == ',' || r == ' ' }) {
			var p, from, to int
			if _, err := fmt.Sscanf(skip, t.name+"/%d:%d-%d", &p, &from, &to); err != nil {
				m.t.Fatalf("Skein-Skipped %q: %v", skip, err)
			}
			for offset := from; offset < to; offset++ {
				isAccounted[p][offset] = true
			}
		}
		if r.Status == http.StatusNoContent {
			emptyPolls++
			continue
		}
		if r.Status != http.StatusOK {
			m.t.Fatalf("poll of %s: status %d: %s", t.name, r.Status, r.Body)
		}
		for _, batch := range nodetest.Decode[pollResult](m.t, r).Batches {
			for _, record := range batch.Records {
				isAccounted[batch.Partition][record.Offset] = true
			}
		}
	}
	for p, offsets := range isAccounted {
		if offset := slices.Index(offsets, false); offset >= 0 {
			m.t.Errorf("the group of %s has silently lost offset %d of partition %d", t.name, offset, p)
		}
	}
}
