//go:build integration

package sim

import (
	"fmt"
	"hash"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Config is one kind of run. Zero fields of Draw are drawn from the seed.
type Config struct {
	Brokers      int   // N at first
	Most         int   // N never is larger; 0: it never changes
	Partitions   []int // of each topic
	Writers      int
	Think        time.Duration // of a writer between two records
	Faulty       time.Duration // how long faults come
	Every        time.Duration // between two faults, about
	Kinds        []kind        // faults that may come; nil: all
	Loss         float64
	Dup          float64
	Late         float64
	Slow         time.Duration
	Deaf         float64 // share of commits and digests that are lost, until faults stop; acceptances come late then
	SegmentBytes int64
	Window       int64 // P3
	MaxBacklog   int64 // P3; 0: no limit
	Interval     bool  // flush=interval: what is acknowledged may be in page caches only (P5)
	Blackouts    bool  // with Interval: any number of brokers may lose power, and only drained disks are lost (O21)
	DestroysDisk bool  // with Blackouts: one of them also destroys a disk, so the operator must act (O17)
	JSON         bool  // messages are sent as they would be over the wire
	Placed       bool  // most writers use placed, sparse appends
	Churn        bool  // topics come and go, and writers pipeline and send malformed batches
	Overlaps     bool  // a pipeline has several group commits in flight (P16)
	Retention    bool  // leaders apply the limits that the script gives the topics, and all clocks agree (P21)
	InternalLogs bool  // all logs count as internal ones, for which a failback waits (O8)
	Mutation     mutation
	Script       func(s *Sim) // instead of faults by chance

	StoredRing bool // five brokers start from a stored history on the ring placement (R2)
	Zones      int  // brokers start in so many zones, round-robin

	IdleAfter time.Duration    // P10
	History   topology.Version // O13
	PagedFrom int              // O18
}

// Draw fills cfg from a seed.
func Draw(seed uint64, cfg Config) Config {
	rng := rand.New(rand.NewPCG(seed, 1))
	draw := func(list ...int) int { return list[rng.IntN(len(list))] }
	if n := draw(3, 3, 3, 3, 3, 3, 4, 5, 2, 1); cfg.Brokers == 0 {
		cfg.Brokers = n
	}
	if p := draw(3, 6, 6, 12); cfg.Partitions == nil {
		cfg.Partitions = []int{p}
		if rng.IntN(2) == 0 {
			cfg.Partitions = append(cfg.Partitions, 3)
		}
	}
	if n := draw(2, 4, 6); cfg.Writers == 0 {
		cfg.Writers = n
	}
	if d := draw(1, 10, 40, 120); cfg.Think == 0 {
		cfg.Think = time.Duration(d) * time.Millisecond
	}
	if d := draw(4, 6, 8, 12); cfg.Faulty == 0 {
		cfg.Faulty = time.Duration(d) * time.Second
	}
	if d := draw(150, 400, 800, 2000); cfg.Every == 0 {
		cfg.Every = time.Duration(d) * time.Millisecond
	}
	loss, dup, late := []float64{0, 0.01, 0.05, 0.2}[rng.IntN(4)], []float64{0, 0.02, 0.2}[rng.IntN(3)], []float64{0, 0.02, 0.1, 0.3}[rng.IntN(4)]
	if cfg.Loss == 0 && cfg.Dup == 0 && cfg.Late == 0 {
		cfg.Loss, cfg.Dup, cfg.Late = loss, dup, late
	}
	if d := draw(20, 80, 400, 1500); cfg.Slow == 0 {
		cfg.Slow = time.Duration(d) * time.Millisecond
	}
	if n := draw(2000, 8000, 1<<20); cfg.SegmentBytes == 0 {
		cfg.SegmentBytes = int64(n)
	}
	if rng.IntN(6) == 0 && cfg.Deaf == 0 && cfg.Script == nil {
		cfg.Deaf = 0.8
	}
	if n := draw(400, 4000, 16<<20); cfg.Window == 0 {
		cfg.Window = int64(n)
	}
	cfg.JSON = cfg.JSON || rng.IntN(16) == 0
	cfg.Most = max(cfg.Most, cfg.Brokers)
	if cfg.Script == nil { // small limits, so that a few logs and generations reach them
		cfg.IdleAfter = time.Duration(draw(1, 1, 200, 2000)) * time.Millisecond
		cfg.History, cfg.PagedFrom = topology.Version(draw(1, 1, 3)), draw(1, 1, 2, 64)
		cfg.Churn = cfg.Churn || cfg.Mutation == none && rng.IntN(2) == 0
	}
	return cfg
}

// topic is a topic of the simulated cluster.
type topic struct {
	id         uuid.UUID
	partitions int // at creation, which fixes the layout (T4)
	added      int // partitions (T5)
	deleted    bool
	policy     data.Policy
}

// Sim is one run of a cluster in virtual time. All chance comes from its seed, and everything happens in one goroutine.
type Sim struct {
	repairHeld bool // no repair starts, as with a tiny repair-rate

	seed    uint64
	cfg     Config
	rng     *rand.Rand
	now     time.Duration
	queue   queue
	seq     uint64
	steps   int
	digest  uint64 // of what has happened so far
	net     *network
	brokers []*broker // all that there ever may be, by ordinal
	size    int       // N as it is wanted now (R4)
	epoch   int64     // of size
	topics  []topic
	places  map[token.Token]int // of natural ranges on the ring
	writers []*writer
	churned []topology.LogID // logs of the latest short-lived topic that writers have chosen
	check   *checker
	order   []string // first values of all attempts, in the order they were made
	builder recordbatch.Builder

	mutation     mutation
	lastDecision time.Duration
	calm         bool                // faults have stopped
	lossBudget   int                 // disks that may still be lost
	oneLeft      bool                // one broker was to be all, and the ring has not been that of N since
	forced       []topology.Decision // below their ends, offsets may be missing (O17)
	proposals    []topology.Decision // all that a broker was asked to accept
	destroyed    []topology.Replica  // every id of the disks that were taken away
	endsLost     bool                // a script has lost every copy of some log ends, which a recovery then assumes (O17)

	target *placement.Placement // cached by placement

	effectHash hash.Hash // of the effects of all machines; nil unless TestEffectHashes sets it

	tracing bool
	lines   []string
}

// New makes the cluster, with nothing started yet.
func New(seed uint64, cfg Config) *Sim {
	cfg = Draw(seed, cfg)
	s := &Sim{seed: seed, cfg: cfg, rng: rand.New(rand.NewPCG(seed, 0)), mutation: cfg.Mutation, places: map[token.Token]int{}, size: cfg.Brokers, epoch: 1}
	s.net, s.check = newNetwork(s), newChecker(s)
	for i, r := range s.pieces() {
		s.places[r.Start] = i
	}
	for i, p := range cfg.Partitions {
		id := uuid.UUID{0: byte(i + 1), 6: 0x40, 8: 0x80, 15: byte(i)}
		s.topics = append(s.topics, topic{id: id, partitions: p})
	}
	for i := range cfg.Most {
		b := &broker{s: s, ordinal: topology.Ordinal(i), disk: s.newDisk(), size: s.size, epoch: s.epoch, gone: i >= s.size}
		b.skew, b.drift = s.between(-time.Hour, time.Hour), (s.rng.Float64()-0.5)*0.02
		if cfg.Retention { // base/ageclock deals with wrong clocks
			b.skew, b.drift = 0, 0
		}
		if cfg.Zones > 0 {
			b.zone = zoneName(i % cfg.Zones)
		}
		s.brokers = append(s.brokers, b)
	}
	for i := range cfg.Writers {
		if cfg.Script != nil {
			break // the story brings its own
		}
		t := s.topics[s.rng.IntN(len(s.topics))]
		p := topology.Partition(s.rng.IntN(t.partitions))
		s.writers = append(s.writers, &writer{
			s: s, name: fmt.Sprintf("w%d", i), log: topology.LogID{Topic: t.id, Partition: p}, tok: token.At(t.partitions, int(p)),
			placed: cfg.Placed && i%4 != 3,
		})
	}
	return s
}

func (s *Sim) partitions(id uuid.UUID) int {
	for _, t := range s.topics {
		if t.id == id {
			return t.partitions
		}
	}
	return 1
}

// Run runs the whole story and says what was wrong with it.
func (s *Sim) Run() (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case broken:
			err = fmt.Errorf("at %s: %s", seconds(s.now), r.text)
		default:
			err = fmt.Errorf("at %s: panic: %v\n%s", seconds(s.now), r, debug.Stack())
		}
	}()
	if s.cfg.StoredRing {
		s.loadStoredRing()
	}
	s.weather(s.cfg.Loss, s.cfg.Dup, s.cfg.Late, s.cfg.Slow)
	for _, b := range s.brokers[:s.size] {
		s.after(s.between(0, 300*time.Millisecond), b.start)
	}
	if cfg := s.cfg; cfg.Most > cfg.Brokers {
		s.watchDecommissioning()
	}
	if s.cfg.Script != nil {
		s.cfg.Script(s)
	} else {
		if s.cfg.Churn {
			s.startChurn()
		}
		for _, w := range s.writers {
			w.start()
		}
		if s.mutation != diskIgnored {
			s.startOperator()
		}
		s.storm()
	}
	s.settle()
	return nil
}

// settle ends all faults and waits: every range gets a leader that takes writes, what is missing is made up, and then
// everything is looked at once more.
func (s *Sim) settle() {
	s.heal()
	s.awaitWrites(20 * time.Second)
	if s.cfg.Most > s.cfg.Brokers || s.cfg.StoredRing {
		s.awaitRing(130 * time.Second) // who lost a range often comes back late
	}
	for _, w := range s.writers {
		w.stop = true
	}
	s.run(5*time.Second, nil)
	s.awaitWhole(30 * time.Second)
	if s.cfg.Most > s.cfg.Brokers {
		s.awaitLeft(40 * time.Second)
	}
	if s.cfg.Script != nil || s.seed%3 == 0 { // it takes its time
		s.quiet()
	}
	s.final()
	s.checkChurn()
}

// heal ends all faults: the network is whole and quick, and all brokers run.
func (s *Sim) heal() {
	s.tracef(nil, "CALM")
	s.calm = true
	clear(s.net.cut)
	s.weather(0, 0, 0, s.cfg.Slow)
	for _, b := range s.brokers {
		b.slowDisk, b.crashIn = 0, 0
		b.impairments = impairments{}
		b.disk.fs.Fail(nil)
		b.disk.fs.CrashAt(1 << 40)
		if !b.up {
			b.revive()
		}
	}
	s.after(2*time.Second, s.operate)
}

// operate is what people do about a broker that the others refuse: its data is set aside (O12).
func (s *Sim) operate() {
	for _, b := range s.brokers {
		if b.refused { // it has ended since heal started the others
			b.revive()
		}
		for _, o := range s.brokers {
			if b != o && b.up && o.up && o.admit(b.self()) != nil {
				s.tracef(b, "is refused by b%d: %v", o.ordinal, o.admit(b.self()))
				b.loseDisk()
				b.start()
				break
			}
		}
	}
}

// awaitWrites waits until a record of each partition with a writer, and one of each range, was acknowledged (liveness).
func (s *Sim) awaitWrites(bound time.Duration) {
	for _, r := range s.placement().Ranges {
		t := s.topics[0]
		for p := range t.partitions {
			if r.Contains(token.At(t.partitions, p)) {
				w := &writer{s: s, name: fmt.Sprintf("probe%d", len(s.writers)), log: topology.LogID{Topic: t.id, Partition: topology.Partition(p)}, tok: token.At(t.partitions, p)}
				s.writers = append(s.writers, w)
				w.start()
				break
			}
		}
	}
	was := make([]int, len(s.writers))
	for i, w := range s.writers {
		was[i] = w.acks
		if w.stop {
			was[i] = -1
		}
	}
	began := s.now
	ok := s.run(bound, func() bool {
		if s.steps%64 != 0 {
			return false
		}
		for _, b := range s.brokers {
			if !b.up {
				b.revive()
			}
		}
		for i, w := range s.writers {
			if w.acks == was[i] {
				return false
			}
		}
		return true
	})
	if !ok {
		for i, w := range s.writers {
			if w.acks == was[i] {
				s.fail("no faults for %s, and still nothing was written to %s (range %s): %s", seconds(s.now-began), s.logName(w.log), s.rangeOf(w.tok), s.leadership(w.tok))
			}
		}
	}
}

// quiet checks that decisions come to an end once all is well: no two brokers take a range from each other all the time. A
// leader that has lost its range again and again while there were faults may come back late.
func (s *Sim) quiet() {
	for range 6 {
		s.run(10*time.Second, nil)
		if s.now-s.lastDecision >= 5*time.Second {
			return
		}
	}
	s.fail("no faults for a long time, and a generation was closed %s ago", seconds(s.now-s.lastDecision))
}

// revive is what an operator does about a broker that does not run.
func (b *broker) revive() {
	if b.gone {
		return
	}
	if b.refused {
		b.loseDisk() // its data set aside
		b.refused = false
	}
	b.start()
}

func (s *Sim) rangeOf(t token.Token) string {
	for i, r := range s.pieces() {
		if r.Contains(t) {
			return fmt.Sprintf("r%d", i)
		}
	}
	return "?"
}

// leadership tells what each broker thinks of a token.
func (s *Sim) leadership(t token.Token) string {
	text := ""
	for _, b := range s.brokers {
		if b.gone {
			continue
		}
		if !b.up {
			text += fmt.Sprintf(" b%d is down;", b.ordinal)
		} else if r, ok := b.route(t); ok {
			text += fmt.Sprintf(" b%d: %s led by b%d here %v sealed %v;", b.ordinal, s.genName(r.Generation.ID()), r.Generation.Leader, r.Here, r.Sealed)
		} else {
			text += fmt.Sprintf(" b%d knows none;", b.ordinal)
		}
	}
	return text
}

// weather sets how the network behaves.
func (s *Sim) weather(loss, dup, late float64, slow time.Duration) {
	s.net.loss, s.net.dup, s.net.late, s.net.slow = loss, dup, late, slow
}
