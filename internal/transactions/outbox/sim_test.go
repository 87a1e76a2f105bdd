package outbox

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

var (
	seeds     = flag.Uint64("seeds", 150, "number of simulated runs")
	firstSeed = flag.Uint64("seed", 0, "seed of the first run")
)

// TestH1H2H4Seeds runs a real machine and real targets against a model of the source's leaders. Calls
// are lost, delayed and repeated, records are redelivered, and every leader fails over.
func TestH1H2H4Seeds(t *testing.T) {
	seen := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds && !t.Failed(); seed++ {
		newSim(t, seed, seen).run()
	}
	t.Log(seen)
	for _, event := range []string{"committed", "pending", "duplicate", "rejected", "unknown", "orphan", "plain ack", "snapshot"} {
		if seen[event] == 0 && *seeds >= 100 {
			t.Errorf("no run had the event %q", event)
		}
	}
}

const simInputs = 12 // in each source partition

type sim struct {
	*testing.T
	seed   uint64
	rand   *rand.Rand
	now    time.Time
	faults bool
	seen   map[string]int

	network []func() // calls and responses in flight

	cfg       redo.Config
	log       [][]byte // of the outbox
	machine   *redo.Machine
	writing   *journal.Batch
	effects   []*simEffect
	targets   [2]*fakeLog
	leaders   [2]*target
	sources   [2]simSource
	polls     []*simPoll
	requests  []*simRequest
	plainAcks map[string]bool // by input
}

type simEffect struct {
	journal.Effect
	sent, done bool
}

// simSource is a group's state on a partition. A failover reverts it to durable.
type simSource struct {
	simOffset
	durable   simOffset
	delivered *simPoll
}

type simOffset struct {
	committed, heldTo int
	hold              core.Hold // if it has a PollID
}

type simPoll struct {
	id       string
	from, to [2]int // by partition
	closed   bool
}

type simRequest struct {
	redo.Request
	value            string // of its record in each target: its inputs, or its key
	sent, rejections int
	committed        bool
}

func newSim(t *testing.T, seed uint64, seen map[string]int) *sim {
	s := &sim{T: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), faults: true, seen: seen, plainAcks: map[string]bool{}}
	s.cfg = redo.Config{
		Window: 24 * time.Hour, MinLogBytes: 1 << (10 + s.rand.IntN(6)),
		Backlog: fair.NewPool("", 32<<(10+s.rand.IntN(3))), Results: fair.NewPool("", 2<<(10+s.rand.IntN(4))),
	}
	for i := range s.targets {
		s.targets[i] = &fakeLog{appending: func() error {
			if s.chance(4) { // another call overtakes this one
				s.deliver()
			}
			if s.chance(3) {
				return []error{topology.ErrOutcomeUnknown, topology.ErrUnavailable}[s.rand.IntN(2)]
			}
			return nil
		}}
		s.leaders[i] = s.targets[i].newLeader()
	}
	s.load()
	return s
}

func (s *sim) fail(format string, args ...any) {
	s.Fatalf("-seed %d: %s", s.seed, fmt.Sprintf(format, args...))
}

// chance reports a fault once in n calls.
func (s *sim) chance(n int) bool { return s.faults && s.rand.IntN(n) == 0 }

func (s *sim) send(message func()) { s.network = append(s.network, message) }

func (s *sim) deliver() {
	if len(s.network) == 0 {
		return
	}
	i := s.rand.IntN(len(s.network))
	message := s.network[i]
	if !s.chance(8) { // otherwise it arrives again
		s.network = slices.Delete(s.network, i, i+1)
	}
	if !s.chance(12) {
		message()
	}
}

func (s *sim) run() {
	actions := []struct {
		weight int
		do     func()
	}{
		{60, s.deliver}, {20, s.writeLog}, {25, s.attemptEffect}, {3, s.poll}, {1, s.produce}, {3, s.repeatRequest}, {4, s.inquire},
		{6, s.advanceTarget}, {2, s.tick}, {s.rand.IntN(3), s.failOutbox}, {s.rand.IntN(3), s.failTarget}, {s.rand.IntN(3), s.failSource},
	}
	var table []func()
	for _, a := range actions {
		table = append(table, slices.Repeat([]func(){a.do}, a.weight)...)
	}
	for range 1500 {
		table[s.rand.IntN(len(table))]()
	}
	s.faults = false
	for round := 0; !s.isFinished(); round++ {
		if round == 10_000 {
			s.fail("no progress: sources %+v, %d effects", s.sources, len(s.effects))
		}
		if pending, _ := s.machine.Pending(); pending == 0 && round%16 == 0 {
			s.poll()
		}
		s.writeLog()
		s.attemptEffect()
		s.inquire()
		s.advanceTarget()
		for len(s.network) > 0 {
			s.deliver()
		}
	}
	s.check()
}

func (s *sim) isFinished() bool {
	pending, _ := s.machine.Pending()
	return pending == 0 && len(s.network) == 0 && s.sources[0].durable == simOffset{committed: simInputs} && s.sources[1].durable == s.sources[0].durable
}

func (s *sim) check() {
	for _, l := range s.targets {
		outputs, last := map[string]int{}, map[byte]string{}
		for _, value := range l.values {
			for input := range strings.FieldsSeq(value) {
				if outputs[input]++; input[0] != 'k' && input < last[input[0]] {
					s.fail("the output of %s follows that of %s", input, last[input[0]])
				}
				last[input[0]] = input
			}
		}
		for p := range s.sources {
			for _, input := range inputs(p, 0, simInputs) {
				if n := outputs[input]; n > 1 || (n == 0) != s.plainAcks[input] {
					s.fail("input %s has %d outputs; plainly acknowledged: %t", input, n, s.plainAcks[input])
				}
			}
		}
		for _, r := range s.requests {
			n := outputs[r.value]
			if r.PollID == "" && (n > 1 || r.committed && n == 0 || r.rejections == r.sent && n > 0 || (n > 0) != slices.Contains(s.targets[0].values, r.value)) {
				s.fail("%s was written %d times; committed: %t, %d of %d attempts rejected", r.value, n, r.committed, r.rejections, r.sent)
			}
		}
	}
	if s.machine.Close(topology.ErrNotLeader); s.cfg.Backlog.Used() != 0 || s.cfg.Results.Used() != 0 {
		s.fail("the pools hold %d and %d bytes", s.cfg.Backlog.Used(), s.cfg.Results.Used())
	}
}

// inputs names records so that those of a partition sort by offset.
func inputs(partition, from, to int) (names []string) {
	for offset := from; offset < to; offset++ {
		names = append(names, fmt.Sprintf("%d/%02d", partition, offset))
	}
	return names
}

// The outbox.

func (s *sim) load() {
	s.machine, s.writing, s.effects = redo.New(s.cfg), nil, nil
	for _, record := range s.log {
		if err := s.machine.Apply(record); err != nil {
			s.fail("%v", err)
		}
	}
	s.machine.Start(s.now)
}

func (s *sim) writeLog() {
	j := s.machine.Journal()
	switch b := s.writing; {
	case b == nil && j.HasUnwritten():
		s.writing = new(j.Unwritten())
	case b != nil && s.chance(6): // an attempt with an unknown outcome
		s.log = append(s.log, b.Records[:s.rand.IntN(len(b.Records)+1)]...)
	case b != nil:
		if s.log = append(s.log, b.Records...); b.Snapshot > 0 {
			s.log = slices.Clone(b.Records[b.Snapshot:])
			s.seen["snapshot"]++
		}
		s.writing = nil
		j.Written(*b)
	}
}

func (s *sim) failOutbox() {
	if b := s.writing; b != nil {
		s.log = append(s.log, b.Records[:s.rand.IntN(len(b.Records)+1)]...)
	}
	s.machine.Close(topology.ErrNotLeader)
	s.load()
}

func (s *sim) tick() {
	s.now = s.now.Add(time.Duration(s.rand.IntN(3000)) * time.Millisecond)
	s.machine.Tick(s.now)
}

func (s *sim) attemptEffect() {
	if !s.faults {
		s.now = s.now.Add(10 * time.Millisecond)
		s.machine.Tick(s.now)
	}
	for _, e := range s.machine.Journal().Effects() {
		s.effects = append(s.effects, &simEffect{Effect: e})
	}
	if s.effects = slices.DeleteFunc(s.effects, func(e *simEffect) bool { return e.done }); len(s.effects) == 0 {
		return
	}
	e, machine := s.effects[s.rand.IntN(len(s.effects))], s.machine
	finish := func(setResult func()) {
		if s.machine == machine && !e.done {
			setResult()
			e.done = true
			e.Done(s.now)
		}
	}
	respond := func(setResult func()) { s.send(func() { finish(setResult) }) }
	switch call := e.Call.(type) {
	case *redo.PlaceHolds:
		if !e.sent {
			s.send(func() {
				holds, err := s.place(call.Transaction, call.PollID)
				respond(func() { call.Holds, call.Err = holds, err })
			})
		} else if !s.faults || s.chance(6) {
			finish(func() { call.Err = topology.ErrUnavailable })
		}
	case *redo.Write:
		s.send(func() {
			if result, err := s.leaders[call.Partition].write(s.Context(), new(topology.Topic), *call); err == nil {
				respond(func() { call.Result = result })
			}
		})
	case *redo.CommitHold:
		s.send(func() {
			if s.resolve(call.Hold, true) {
				respond(func() {})
			}
		})
	}
	e.sent = true
}

// The targets.

func (s *sim) advanceTarget() {
	i := s.rand.IntN(2)
	l := s.targets[i]
	if s.chance(3) {
		l.add(seal(""))
	}
	if !s.chance(2) {
		l.committed = len(l.batches)
	}
	if !s.chance(2) {
		l.visible = l.committed
	}
	s.leaders[i].sweep()
}

func (s *sim) failTarget() {
	i := s.rand.IntN(2)
	l := s.targets[i]
	if l.failOver(l.committed + s.rand.IntN(len(l.batches)-l.committed+1)); s.chance(2) {
		s.leaders[i] = l.newLeader()
	}
}

// The source.

func (s *sim) failSource() {
	src := &s.sources[s.rand.IntN(2)]
	src.simOffset, src.delivered = src.durable, nil
}

// flush reports whether the partition's state is known to be durable.
func (s *sim) flush(src *simSource) bool {
	if s.chance(10) {
		return false
	}
	src.durable = src.simOffset
	return !s.chance(10)
}

// closePoll reports whether p was open and still had all its records.
func (s *sim) closePoll(p *simPoll) bool {
	for i := range s.sources {
		if p.closed || p.to[i] > 0 && (s.sources[i].delivered != p || s.sources[i].hold.PollID != "") {
			return false
		}
	}
	p.closed = true
	return true
}

func (s *sim) place(transaction, pollID string) (holds []core.Hold, err error) {
	p := s.polls[slices.IndexFunc(s.polls, func(p *simPoll) bool { return p.id == pollID })]
	if !s.closePoll(p) {
		return nil, topology.ErrConflict
	}
	for i := range s.sources {
		if src := &s.sources[i]; p.to[i] > 0 {
			src.heldTo, src.hold = p.to[i], core.Hold{RoutedPartition: core.RoutedPartition{Partition: topology.Partition(i)}, Transaction: transaction, PollID: pollID}
			if holds = append(holds, src.hold); !s.flush(src) {
				err = topology.ErrUnavailable
			}
		}
	}
	return holds, err
}

func (s *sim) resolve(h core.Hold, commit bool) bool {
	src := &s.sources[h.Partition]
	if src.hold == h {
		if commit {
			src.committed = src.heldTo
		} else {
			s.seen["orphan"]++
		}
		src.hold, src.heldTo, src.delivered = core.Hold{}, 0, nil
	}
	return s.flush(src)
}

// inquire is releaseOrphans, and the background flush of offsets.
func (s *sim) inquire() {
	src := &s.sources[s.rand.IntN(2)]
	if s.flush(src); src.hold.PollID == "" {
		return
	}
	h := src.hold
	s.send(func() {
		s.machine.Needs(h, func(needed bool, err error) {
			if !needed && err == nil {
				s.send(func() { s.resolve(h, false) })
			}
		})
	})
}

// The clients.

// poll delivers records to a new consumer. Earlier consumers of those partitions become zombies.
func (s *sim) poll() {
	p := &simPoll{id: fmt.Sprint("poll", len(s.polls))}
	var delivered []string
	for i := range s.sources {
		if src := &s.sources[i]; src.hold.PollID == "" && src.committed < simInputs && !s.chance(3) {
			p.from[i], p.to[i], src.delivered = src.committed, min(simInputs, src.committed+1+s.rand.IntN(3)), p
			delivered = append(delivered, inputs(i, p.from[i], p.to[i])...)
		}
	}
	if len(delivered) == 0 {
		return
	}
	s.polls = append(s.polls, p)
	if s.chance(6) {
		s.send(func() { s.plainAck(p, delivered) })
	}
	s.submit(redo.Request{Key: p.id, PollID: p.id}, strings.Join(delivered, " "))
	if s.chance(6) { // another transaction for the same poll
		s.submit(redo.Request{Key: "other" + p.id, PollID: p.id}, strings.Join(delivered, " "))
	}
}

func (s *sim) plainAck(p *simPoll, delivered []string) {
	if !s.closePoll(p) {
		return
	}
	s.seen["plain ack"]++
	for _, input := range delivered {
		s.plainAcks[input] = true
	}
	for i := range s.sources {
		if src := &s.sources[i]; p.to[i] > 0 {
			src.committed = p.to[i]
			src.durable = src.simOffset
		}
	}
}

func (s *sim) produce() {
	key := fmt.Sprint("key", len(s.requests))
	s.submit(redo.Request{Key: key}, key)
}

func (s *sim) submit(r redo.Request, value string) {
	r.Repeatable = true
	s.requests = append(s.requests, &simRequest{Request: r, value: value})
	s.attemptRequest(s.requests[len(s.requests)-1])
}

func (s *sim) repeatRequest() {
	if n := len(s.requests); n > 0 {
		s.attemptRequest(s.requests[max(s.rand.IntN(n), s.rand.IntN(n))])
	}
}

func (s *sim) attemptRequest(r *simRequest) {
	request := r.Request
	for i, l := range s.targets {
		request.Batches = append(request.Batches, redo.Batch{Floor: topology.Offset(l.visible), SealedBatch: core.SealedBatch{
			RoutedPartition: core.RoutedPartition{Partition: topology.Partition(i)}, Records: 1, Bytes: seal(r.value),
		}})
	}
	s.send(func() {
		r.sent++
		s.machine.Submit(s.now, request, func(result core.OutboxResult, err error) { s.checkResponse(r, result, err) })
	})
}

func (s *sim) checkResponse(r *simRequest, result core.OutboxResult, err error) {
	event := "committed"
	switch {
	case errors.As(err, new(redo.Rejection)):
		if r.rejections++; r.committed && r.PollID == "" {
			s.fail("%s was rejected after it committed: %v", r.Key, err)
		}
		event = "rejected"
	case err != nil:
		event = "unknown"
	case result.Pending:
		event = "pending"
	case result.Duplicate:
		event = "duplicate"
	}
	s.seen[event]++
	r.committed = r.committed || err == nil
	for i, receipt := range result.Receipts {
		l, at := s.targets[i], receipt.Offset
		if at == nil && !result.Pending || at != nil && (int(*at) >= l.committed || l.values[*at] != r.value) {
			s.fail("%s has the receipt %+v; the log is %q", r.value, receipt, l.values)
		}
	}
}
