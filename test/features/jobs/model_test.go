//go:build cluster

package jobs

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed of the model test")
	seeds     = flag.Uint64("seeds", 2, "how many seeds it runs")
)

const (
	partitions    = 6
	maxDeliveries = 3
	// maxFruitless is how many receives in a row may pass over all jobs that were runnable before them.
	maxFruitless = 40
	// settleTime is how long counts may trail, while a lease ends or a dead letter is written.
	settleTime = 20 * time.Second
)

// phase is where a job stands with one queue.
type phase int

const (
	due     phase = iota
	waiting       // for longer than the test
	leased
	acked
	dead
	lost
	filteredOut
)

type job struct {
	delivery // the last one
	key      string
	phase    phase
}

// queueModel is what the workers of a queue know.
type queueModel struct {
	queue
	ordered, filtered, keepsLetters, paused bool
	maxLeased                               int
	jobs                                    [partitions][]*job // by offset
}

// view is what a queueModel implies.
type view struct {
	counts
	runnable    int
	deliverable []*job
	held        []*job
	atLimit     [partitions]bool
}

func (q *queueModel) view() (v view) {
	for p, jobs := range q.jobs {
		var free, held []*job
		taken, delayed := map[string]bool{}, map[string]bool{} // by key
		for _, j := range jobs {
			if j.phase > leased {
				v.countSettled(j)
				continue
			}
			isDelayed := j.phase == waiting || delayed[j.key]
			v.countUnsettled(j, isDelayed)
			if j.phase == leased {
				held = append(held, j)
			} else if !isDelayed && !taken[j.key] && !q.paused {
				free = append(free, j)
			}
			if q.ordered && j.key != "" {
				taken[j.key] = true
				delayed[j.key] = isDelayed
			}
		}
		v.held = append(v.held, held...)
		v.runnable += min(len(free)+len(held), q.maxLeased)
		v.atLimit[p] = len(held) == q.maxLeased
		if !v.atLimit[p] {
			v.deliverable = append(v.deliverable, free...)
		}
	}
	return v
}

func (c *counts) countSettled(j *job) {
	switch j.phase {
	case acked:
		c.acked++
	case dead:
		c.dead++
	case lost:
		c.lost++
	}
}

func (c *counts) countUnsettled(j *job, isDelayed bool) {
	if isDelayed {
		c.delayed++
	} else {
		c.backlog++
	}
	failures := j.Deliveries
	if j.phase == leased {
		c.leased++
		failures--
	}
	if failures > 0 {
		c.retrying++
	}
}

// take receives jobs, each of which must be deliverable.
func (q *queueModel) take(limit int) (jobs []*job) {
	deliverable := q.view().deliverable
	for _, d := range q.receive(limit, 0) {
		j := q.jobs[d.Partition][d.Offset]
		if !slices.Contains(deliverable, j) || d.Deliveries != j.Deliveries+1 {
			q.t.Fatalf("queue %s delivered %+v, which was %+v", q.name, d, *j)
		}
		j.delivery = d
		j.phase = leased
		jobs = append(jobs, j)
	}
	return jobs
}

// end ends the leases of jobs with a request that leads to the given phase, unless it is their last.
func (q *queueModel) end(jobs []*job, request string, next phase) {
	var list []delivery
	for _, j := range jobs {
		list = append(list, j.delivery)
		j.phase = next
		if next != acked && j.Deliveries == maxDeliveries {
			j.phase = dead
		}
	}
	q.settle(request, list...)
}

// model is one seed's topic with its queues.
type model struct {
	*cluster
	r        *rand.Rand
	topic    string
	queues   []*queueModel
	violated map[string]bool // properties that are no longer checked
}

func newModel(c *cluster, seed uint64) *model {
	m := &model{cluster: c, r: rand.New(rand.NewPCG(seed, 0)), topic: fmt.Sprint("seed", seed), violated: map[string]bool{}}
	c.createTopic(m.topic, partitions, "")
	add := func(name string, q queueModel, setting string) {
		limits := fmt.Sprintf(`"maxDeliveries":%d,"maxLeased":%d`, maxDeliveries, q.maxLeased)
		q.queue = c.createQueue(m.topic+name, m.topic, limits, setting)
		m.queues = append(m.queues, &q)
	}
	add("-plain", queueModel{maxLeased: 500}, `"deadLetterTopic":""`)
	add("-ordered", queueModel{maxLeased: 50, ordered: true, keepsLetters: true}, `"ordering":"key"`)
	add("-filtered", queueModel{maxLeased: 4, filtered: true, keepsLetters: true}, `"filter":["urgent"]`)
	return m
}

func (m *model) violate(property, format string, args ...any) {
	m.violated[property] = true
	m.t.Errorf("%s: %s", property, fmt.Sprintf(format, args...))
}

// add produces n jobs, of which about the given share is delayed.
func (m *model) add(partition, n int, delayedShare float64) {
	m.produce(m.topic, partition, n, func(int) record {
		r, first := plainJob(0), due
		if m.r.Float64() < delayedShare {
			r, first = jobDueAt(time.Now().Add(time.Hour)), waiting
		}
		r.Key = []string{"", "", "a", "a", "b", "c"}[m.r.IntN(6)]
		urgent := m.r.IntN(3) == 0
		if urgent {
			r.Headers = append(r.Headers, [2]string{"urgent", "yes"})
		}
		for _, q := range m.queues {
			j := &job{delivery: delivery{Partition: partition, Offset: len(q.jobs[partition])}, key: r.Key, phase: first}
			if q.filtered && !urgent {
				j.phase = filteredOut
			}
			q.jobs[partition] = append(q.jobs[partition], j)
		}
		return r
	})
}

// randomSteps checks the counts of a queue after every other step, because that makes it read ahead.
func (m *model) randomSteps(n int) {
	for range n {
		q := m.queues[m.r.IntN(len(m.queues))]
		some := slices.DeleteFunc(q.view().held, func(*job) bool { return m.r.IntN(2) == 0 })
		switch roll := m.r.IntN(100); {
		case roll < 20:
			m.add(m.r.IntN(partitions), 1+m.r.IntN(30), 0.1)
		case roll < 55:
			q.take(1 + m.r.IntN(12))
		case roll < 70:
			q.end(some, "ack", acked)
		case roll < 80:
			q.end(some, "nack?delay=0s", due)
		case roll < 87:
			q.end(some, "nack?delay=1h&reason=later", waiting)
		case roll < 92:
			q.end(some, "nack?dead=true", dead)
		default:
			q.paused = !q.paused && m.r.IntN(2) == 0
			q.setPaused(q.paused)
		}
		if m.r.IntN(2) == 0 {
			m.checkCounts(q)
		}
	}
}

// crashWorkers lets a few leases of each queue expire. A run calls it twice, so no job is a suspect yet, and
// a last delivery is repeated.
func (m *model) crashWorkers() {
	for _, q := range m.queues {
		jobs := q.take(2)
		for _, j := range jobs {
			j.Deliveries = min(j.Deliveries, maxDeliveries-1)
		}
		q.end(jobs, "extend?lease=1s", due)
	}
	for _, q := range m.queues {
		q.awaitStatus(settleTime, func(s topology.QueueStatus) bool { return int(s.Leased) == q.view().leased })
	}
}

// checkCounts also checks that the status names what holds jobs back.
func (m *model) checkCounts(q *queueModel) {
	if m.violated["counts"] {
		return
	}
	want := q.view()
	namesWrongLimit := func(p topology.QueuePartition) bool { return (p.Limit == "maxLeased") != want.atLimit[p.Partition] }
	explains := func(s topology.QueueStatus) bool {
		return int(s.Runnable) == want.runnable && s.Paused == q.paused && !slices.ContainsFunc(s.Partitions, namesWrongLimit)
	}
	s := q.awaitStatus(settleTime, func(s topology.QueueStatus) bool { return countsOf(s) == want.counts && !s.Estimated })
	if countsOf(s) != want.counts || s.Estimated {
		m.violate("counts", "queue %s has %+v (estimated: %t), want %+v", q.name, countsOf(s), s.Estimated, want.counts)
	} else if !m.violated["runnable"] && !explains(s) && !explains(q.awaitStatus(settleTime, explains)) {
		m.violate("runnable", "queue %s should have %d, and the limits %v: %+v", q.name, want.runnable, want.atLimit, s)
	}
}

// checkProgress runs a worker until it has got every job that is deliverable now. New jobs keep
// arriving in all partitions, and compete with those.
func (m *model) checkProgress(q *queueModel) {
	m.checkCounts(q) // which waits for the dead letters that hold keys
	wanted := q.view().deliverable
	for fruitless := 0; len(wanted) > 0 && !m.violated["progress"]; {
		for p := range partitions {
			m.add(p, 1, 0)
		}
		q.end(q.take(1000), "ack", acked)
		before := len(wanted)
		wanted = slices.DeleteFunc(wanted, func(j *job) bool { return j.phase == acked })
		fruitless++
		if len(wanted) < before {
			fruitless = 0
		}
		if fruitless > maxFruitless {
			j := wanted[0]
			m.violate("progress", "queue %s passes over %d jobs, first %d/%d with %d deliveries; the partition's limit is %q",
				q.name, len(wanted), j.Partition, j.Offset, j.Deliveries, q.status().Partitions[j.Partition].Limit)
		}
	}
}

// expireAll lets retention delete every record, and checks what has become of the jobs.
func (m *model) expireAll() {
	m.call("PATCH /v1/topics/"+m.topic, `{"config":{"retentionMs":1,"retainUnsettled":false}}`, nil)
	for _, q := range m.queues {
		for _, j := range slices.Concat(q.jobs[:]...) {
			if j.phase == due && j.Deliveries == 0 {
				j.phase = lost
			} else if j.phase <= leased {
				j.phase = dead
			}
		}
		want := q.view().counts
		s := q.awaitStatus(2*settleTime, func(s topology.QueueStatus) bool { return countsOf(s) == want })
		if countsOf(s) != want {
			m.t.Fatalf("retention: queue %s has %+v, want %+v", q.name, countsOf(s), want)
		}
	}
	harness.Eventually(m.t, patience, "an empty topic", func() bool { return m.stored(m.topic) == 0 })
	for _, q := range m.queues {
		m.checkCounts(q)
		if want := q.view().dead; q.keepsLetters && want > 0 {
			harness.Eventually(m.t, settleTime, fmt.Sprint(want, " dead letters of ", q.name), func() bool { return m.stored("dlq."+q.name) == int64(want) })
		}
	}
}

// crashBroker kills a leader. Its successor may renew expired leases for a moment, which the counts wait for.
func (m *model) crashBroker() {
	m.failOver(m.topic)
	for _, q := range m.queues {
		m.checkCounts(q)
	}
}

func (m *model) run(floods, crashes bool) {
	m.randomSteps(60)
	if floods { // with more waiting jobs than would fit as entries
		partition := m.r.IntN(partitions)
		m.add(partition, 2000, 1)
		m.add(partition, 10, 0)
	}
	for range 2 {
		m.randomSteps(30)
		m.crashWorkers()
		for _, q := range m.queues {
			m.checkProgress(q)
		}
	}
	if crashes {
		m.crashBroker()
	}
	m.randomSteps(40)
	m.expireAll()
}

func modelEnv() map[string]string {
	return map[string]string{"SKEIN_QUEUE_MEMORY": "1MiB", "SKEIN_FLUSH": "interval"}
}

// TestModelThroughFailover runs the first seed on a cluster of its own, and kills a broker.
func TestModelThroughFailover(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		t.Logf("to repeat: -seed %d", *firstSeed)
		newModel(start(t, size, modelEnv()), *firstSeed).run(true, true)
	})
}

// TestModel checks progress and accounting. Two seeds at a time share a cluster and its memory.
func TestModel(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		shared := start(t, size, modelEnv())
		var running sync.WaitGroup
		for i := range *seeds {
			seed := *firstSeed + i
			running.Go(func() {
				t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
					t.Logf("to repeat: -seed %d -seeds 1", seed)
					m := newModel(&cluster{Cluster: shared.Cluster, t: t}, seed)
					m.run(seed%2 == 1, false)
					for _, q := range m.queues {
						m.call("DELETE /v1/queues/"+q.name, "", nil)
					}
				})
			})
			if i%2 == 1 {
				running.Wait()
			}
		}
		running.Wait()
	})
}
