package ledger

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// world stands in for the driver: it has a partition's records, the ledger's log and a clock.
type world struct {
	t        testing.TB
	now      time.Time
	pool     *fair.Pool
	parked   *Budget
	surveys  *Budget
	outcomes *Budget
	self     topology.Ordinal
	m        *Machine
	woken    bool
	watched  watchedJobs
	records  []Seen  // by offset
	arrived  []int64 // Unix ms, by offset
	aborted  map[topology.Offset]bool
	hidden   int // of the last records, which the scan must not read yet
	log      [][]byte
	appended map[string]int64 // Unix ms, by record
	letters  []journal.Effect
	leases   uint64
	batches  bool // receivers use PlanBatches
	isCutOff bool // the leader has lost its quorum
	timesOut bool // leases have core.LeaseHolder.TimesOut
	lingers  bool // their leases have core.LeaseHolder.Lingers
}

// emptyWorld has no machine yet.
func emptyWorld(t testing.TB, memory int64) *world {
	return &world{
		t: t, now: time.UnixMilli(1_800_000_000_000),
		pool: fair.NewPool("test", memory), parked: NewBudget("parked", memory), surveys: NewBudget("surveys", memory),
		outcomes: NewBudget("outcomes", memory), appended: map[string]int64{}, aborted: map[topology.Offset]bool{},
		watched: watchedJobs{},
	}
}

func newWorld(t testing.TB, settings string) *world {
	w := emptyWorld(t, 64<<20)
	w.load()
	w.define(1, 1, settings)
	return w
}

func (w *world) define(revision, reset int64, settings string) {
	defaults := topology.DefaultQueueSettings("q", false)
	defaults.MaxDeliveries = 5 // so that a few failures reach the last delivery
	s, err := defaults.Patched([]byte(settings), defaults)
	if err != nil {
		w.t.Fatal(err)
	}
	w.m.Define(w.now, &Definition{Queue: topology.Queue{Name: "q", QueueSettings: s}, Revision: revision, Reset: reset})
	w.write()
}

// load starts a new leader from the log.
func (w *world) load() {
	if w.m != nil {
		w.m.Close(errors.New("deposed"))
	}
	w.letters = nil
	w.m = New(Config{
		Self: w.self, Memory: w.pool, Parked: w.parked, Surveys: w.surveys, Outcomes: w.outcomes, MinLogBytes: 4 << 10,
		OnReady:   func(string) { w.woken = true },
		IsServing: func() bool { return !w.isCutOff },
	})
	w.m.cfg.OnEnd = w.watched.wake
	for _, r := range w.log {
		w.m.Journal().ReplayedAt = w.appended[string(r)]
		if err := w.m.Apply(r); err != nil {
			w.t.Fatal(err)
		}
	}
	w.m.Start(w.now)
}

// write stores the unwritten records. After a snapshot, the log starts in its batch.
func (w *world) write() {
	j := w.m.Journal()
	b := j.Unwritten()
	if b.Snapshot > 0 {
		w.log = nil
		clear(w.appended)
	}
	for _, r := range b.Records {
		w.appended[string(r)] = w.now.UnixMilli()
	}
	w.log = append(w.log, b.Records[b.Snapshot/2:]...)
	j.Written(b)
	w.letters = append(w.letters, j.Effects()...)
}

func (w *world) failover() {
	w.write()
	w.load()
}

func (w *world) q() *Queue { return w.m.Queue(w.now, "q") }

func (w *world) advance(d time.Duration) {
	w.now = w.now.Add(d)
	w.m.Tick(w.now)
}

func (w *world) produce(key uint64, delay time.Duration) {
	w.records = append(w.records, Seen{Offset: topology.Offset(len(w.records)), Since: w.now.Add(delay).UnixMilli(), Key: key})
	w.arrived = append(w.arrived, w.now.UnixMilli())
}

// end returns where the readable records end.
func (w *world) end() int { return len(w.records) - w.hidden }

func (w *world) page(p Plan, from, to topology.Offset) *Page {
	to = min(to, topology.Offset(w.end()))
	page := &Page{Reset: p.Reset, From: from, To: to, Records: w.records[from:to]}
	if !p.RunsLatest() {
		return page
	}
	page.Records = w.committed(page.Records)
	for _, r := range page.Records {
		page.Arrived = append(page.Arrived, w.arrived[r.Offset])
	}
	return page
}

// committed returns some records without the aborted ones.
func (w *world) committed(records []Seen) []Seen {
	if len(w.aborted) == 0 {
		return records
	}
	return slices.DeleteFunc(slices.Clone(records), func(r Seen) bool { return w.aborted[r.Offset] })
}

// prepare scans in pages of up to size records, until want are ready or nothing is left.
func (w *world) prepare(want, size int) Plan {
	for range 100_000 {
		switch p := w.plan(want); {
		case p.Rescan >= 0:
			w.q().Reexamine(w.page(p, p.Rescan, min(p.Next, p.Rescan+topology.Offset(size))))
		case p.Short > 0 && p.Room > 0 && int(p.Next) < w.end():
			w.q().Examine(w.page(p, p.Next, p.Next+topology.Offset(min(p.Room, size))))
		default:
			return p
		}
	}
	w.t.Fatal("the queue keeps asking to read the log")
	return Plan{}
}

type delivery struct {
	Ref
	count int
}

func (w *world) lease(p Plan, session bool) (list []delivery) {
	w.leases++
	holder := core.LeaseHolder{ID: w.leases, Session: session, Lingers: w.lingers, TimesOut: w.timesOut || w.batches || w.lingers}
	for _, run := range w.q().Lease(&Grant{Reset: p.Reset, Offsets: p.Ready, Holder: holder}) {
		for offset := run.From; offset < run.To; offset++ {
			list = append(list, delivery{Ref{offset, w.leases}, run.Deliveries})
		}
	}
	return list
}

// receive expects a response of up to 10 records to have exactly the given offsets.
func (w *world) receive(want ...topology.Offset) []delivery {
	w.t.Helper()
	list := w.lease(w.prepare(10, MaxPage), false)
	if !slices.EqualFunc(list, want, func(d delivery, offset topology.Offset) bool { return d.Offset == offset }) {
		w.t.Fatalf("received %v, want the offsets %v", list, want)
	}
	return list
}

func (w *world) settle(d delivery, v core.Verdict) (ok bool) {
	return len(w.q().Settle([]Ref{d.Ref}, core.Settlement{Verdict: v})) == 0
}

// writeLetters completes the letters that have started, and returns their offsets unless they fail.
func (w *world) writeLetters(failure error) (written []topology.Offset) {
	w.write()
	letters := w.letters
	w.letters = nil
	for _, e := range letters {
		if e.Call.(*Letter).Err = failure; failure == nil {
			written = append(written, e.Call.(*Letter).Offset)
		}
		e.Done(w.now)
	}
	return written
}

func (w *world) status() topology.QueuePartition {
	return w.q().Status(0, topology.Offset(len(w.records)), nil)
}

// survey reads up to the given number of pages ahead, each of up to size records.
func (w *world) survey(pages, size int) {
	for range pages {
		s := w.q().PlanSurvey(topology.Offset(len(w.records)))
		if s.IsEmpty() {
			return
		}
		s.Room = min(s.Room, size)
		w.q().Survey(w.read(s))
	}
}

// searchKeys reads ahead for the key floor, up to the given number of pages of up to size records.
func (w *world) searchKeys(pages, size int) {
	for range pages {
		s := w.q().PlanKeySearch(topology.Offset(len(w.records)))
		if s.IsEmpty() {
			return
		}
		s.Room = size
		w.q().SearchKeys(w.read(s))
	}
}

func (w *world) read(s Stretch) *Page {
	return w.page(Plan{Definition: s.Definition}, s.From, min(s.To, s.From+topology.Offset(s.Room)))
}

func (w *world) check(ok bool, what string) {
	if !ok {
		w.t.Helper()
		w.t.Fatalf("%s; the entries are %+v", what, w.q().Entries("", 20))
	}
}

func (w *world) settleRuns(holder core.LeaseHolder, runs []core.SettledRun, closes bool) bool {
	defer w.q().StoreStaged()
	return w.q().StageRuns(holder, runs, closes)
}
