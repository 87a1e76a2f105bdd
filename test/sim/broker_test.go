//go:build integration

package sim

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/ownership"
)

// broker is one broker: a disk that lasts, and a process that comes and goes.
type broker struct {
	zone string

	s       *Sim
	ordinal topology.Ordinal
	disk    *disk

	up          bool
	incarnation int // counts processes: what one has begun is nothing to the next
	run         uuid.UUID
	store       *data.Store
	owner       *owner
	replica     *replica
	health      *healthDriver
	peers       []*peer
	pipelines   []*pipeline
	routes      []ownership.Route // as the machine last told; nil: ask again
	fatal       error             // why the process ended by itself
	refused     bool              // its disk may never come back
	gone        bool              // it is no part of the cluster, and does not run
	size        int               // N as its settings or its discovery have it
	epoch       int64             // of size

	impairments
	pausedUntil time.Duration
	asleep      []func() // what happened during a pause
	slowDisk    time.Duration
	uncut       int           // cuts that failed
	forgetful   bool          // its release recorded no former disk ids
	lazy        bool          // it flushes no segments in the background
	crashIn     int           // effects until the process ends; 0 never
	skew        time.Duration // of its clock
	drift       float64
	seenStarts  seenStarts
}

const indexInterval = 1024 // bytes

// epoch is when virtual time begins.
var epoch = time.UnixMilli(1_700_000_000_000)

// now is what the clock of the broker shows: another time than that of others, and a little faster or slower.
func (b *broker) now() time.Time {
	return epoch.Add(b.skew + b.s.now + time.Duration(float64(b.s.now)*b.drift))
}

// guard makes a continuation that is dropped when the process has ended meanwhile.
func (b *broker) guard(do func()) func() {
	run := b.incarnation
	return func() {
		if b.up && b.incarnation == run {
			b.whenAwake(do)
		}
	}
}

// whenAwake does something now, or when the process goes on.
func (b *broker) whenAwake(do func()) {
	if b.s.now < b.pausedUntil {
		b.asleep = append(b.asleep, do)
		return
	}
	do()
}

// pause stops the process for a while: everything that happens to it waits. Its clock goes on.
func (b *broker) pause(d time.Duration) {
	if !b.up || b.s.now < b.pausedUntil {
		return
	}
	b.s.tracef(b, "PAUSE %v", d)
	b.pausedUntil = b.s.now + d
	run := b.incarnation
	b.s.after(d, func() {
		if b.incarnation != run || !b.up {
			return
		}
		list := b.asleep
		b.asleep = nil
		for _, do := range list {
			if b.up && b.incarnation == run {
				do()
			}
		}
	})
}

// every does something again and again while the process runs.
func (b *broker) every(d time.Duration, do func()) {
	run := b.incarnation
	var tick func()
	tick = func() {
		b.s.after(b.s.between(d*9/10, d*11/10), func() {
			if !b.up || b.incarnation != run {
				return
			}
			b.whenAwake(func() {
				do()
				tick()
			})
		})
	}
	tick()
}

// diskDelay is how long a synchronous write takes.
func (b *broker) diskDelay() time.Duration {
	d := b.s.between(100*time.Microsecond, 3*time.Millisecond)
	if b.slowDisk > 0 {
		d += b.s.between(0, b.slowDisk)
	}
	return d + b.syncDelay + max(0, b.hungUntil-b.s.now)
}

// crashBetween ends the process when it is time to, between two effects.
func (b *broker) crashBetween() bool {
	if b.crashIn == 0 {
		return false
	}
	if b.crashIn--; b.crashIn > 0 {
		return false
	}
	b.crash(b.s.chance(0.5))
	return true
}

// start begins a process on what the disk holds.
func (b *broker) start() {
	s, d := b.s, b.disk
	if b.up || b.refused || b.gone {
		return
	}
	b.incarnation++
	b.run, b.fatal, b.crashIn, b.asleep, b.pausedUntil, b.routes = s.uuid(), nil, 0, nil, 0, nil
	if err := d.begin(s); err != nil {
		b.stillborn(err)
		return
	}
	if d.old && d.passes(b) && s.mutation != oldCopyTaken {
		b.loseDisk() // nobody could tell it from the disk itself any more: see restoreLater
		b.start()
		return
	}
	if !b.openStore() {
		return
	}
	if !d.old {
		s.check.disks[d.id] = d
	}
	st, err := ownership.Load(d.kv)
	if err != nil {
		b.stillborn(err)
		return
	}
	s.tracef(b, "START run %s disk %s start %d", short(b.run), short(d.id), d.start)
	b.up = true
	b.owner = &owner{b: b, replies: map[uint64]func(any){}}
	b.owner.machine = ownership.NewMachine(ownership.Config{
		Self: b.ordinal, Host: "b", Disk: d.id, Run: b.run, Start: d.start, Size: b.size, Epoch: b.epoch,
		Rand: rand.New(rand.NewPCG(s.rng.Uint64(), 7)), Above: b.store.HighestVersion(),
		Zone: b.zone, ReadyFrom: b.now().UnixMilli(),
		History: s.cfg.History, PagedFrom: s.cfg.PagedFrom, Logs: spanLogs{b},
		Former: b.formerDisks(st), Margin: simMargin, CaughtUp: b.caughtUp,
	}, st)
	b.startHealth()
	b.startReplica()
	b.startPipelines()
	b.startGossip()
	b.ownerEvent(ownership.Tick{})
	b.every(50*time.Millisecond, func() { b.ownerEvent(ownership.Tick{}) })
	if s.cfg.Retention {
		b.every(retainInterval, b.retain)
	}
	if s.cfg.Interval {
		b.every(50*time.Millisecond, func() {
			if !b.lazy || !s.cfg.Blackouts {
				b.flush()
			}
		})
	}
	b.every(time.Second, func() {
		if b.lazy {
			return
		}
		b.store.Repair()
		if err := b.store.Checkpoint(); err != nil {
			s.tracef(b, "checkpoint: %v", err)
		}
		b.diskCrashed()
	})
}

// stillborn is a start that the disk ended: a power cut, or a step that failed. It is tried again.
func (b *broker) stillborn(err error) {
	s := b.s
	s.tracef(b, "START FAILS: %v", err)
	if fs := b.disk.fs; fs.Crashed() {
		if s.cfg.Interval && !s.mayLose(b) {
			fs.Kill()
		} else {
			fs.Crash()
		}
	} else if !errors.Is(err, syscall.EIO) {
		s.fail("b%d does not start: %v", b.ordinal, err)
	}
	b.comeBack(s.between(10*time.Millisecond, time.Second))
}

// openStore recovers the logs. What was durable is still there (P5, P7).
func (b *broker) openStore() bool {
	s, d := b.s, b.disk
	flush := data.FlushAlways
	if s.cfg.Interval {
		flush = data.FlushInterval
	}
	store, err := data.Open(data.Config{
		Flush: flush, Dir: "/data", FS: d.fs, KV: d.kv, Now: b.now,
		SegmentBytes: s.cfg.SegmentBytes, IndexInterval: indexInterval, JournalBytes: 64 << 10, ReserveBytes: 16 << 10, MaxOpenFiles: 64,
		MaxUnflushed: simMargin, Policy: s.policy, Retains: b.retains,
	}.Sequential())
	if err != nil {
		b.stillborn(err)
		return false
	}
	b.store = store
	if store.UncleanReboot() { // P5, F10: what was in the page cache is lost, so this counts as another disk
		if !d.old { // else it is not the disk that the checker knows by this id
			lost := *d
			s.check.disks[d.id] = &lost
		}
		d.held = map[topology.LogID]topology.Offset{}
		err := d.renew(s)
		if err == nil {
			err = store.ForgetReboot()
		}
		if err != nil {
			b.stillborn(err)
			return false
		}
	}
	d.gaps = map[topology.LogID][]data.OffsetRange{}
	for _, log := range store.Logs() {
		end := store.Info(log).End
		if end < d.held[log] && !s.deleted(log) {
			s.fail("b%d: %s ends at %d after a restart, and was durable up to %d (P5)", b.ordinal, s.logName(log), end, d.held[log])
		}
		d.held[log], d.gaps[log] = end, store.Gaps(log, end)
		d.marks[log] = 0
		s.check.advanced(b, log, store.HighWatermark(log))
		s.check.holdsNothingSkipped(b, log)
	}
	return true
}

// crash ends the process without a word. lose means that the machine goes down too: what was not synced is lost.
func (b *broker) crash(lose bool) {
	if !b.up {
		return
	}
	s := b.s
	lose = lose && (!s.cfg.Interval || s.mayLose(b)) // there it loses a disk
	s.tracef(b, "CRASH, unsynced bytes lost: %v", lose)
	b.end()
	if lose {
		b.disk.fs.Crash()
	} else {
		b.disk.fs.Kill()
	}
}

// end is what an end of the process means to others.
func (b *broker) end() {
	s := b.s
	b.up = false
	b.asleep = nil
	s.losePending(b)
	s.net.breakAll(b.ordinal)
	for _, other := range s.brokers {
		if other != b && other.up && s.chance(0.7) { // else they have to find out
			s.after(s.net.delay(), other.guard(func() {
				if s.net.open(b.ordinal, other.ordinal) && !b.up {
					other.lose(b.ordinal)
				}
			}))
		}
	}
}

// loseDisk ends the process and takes its disk away (O12).
func (b *broker) loseDisk() {
	if b.up {
		b.crash(false)
	}
	b.s.tracef(b, "DISK LOST")
	old := b.disk
	b.disk = b.s.newDisk()
	for _, id := range append([]uuid.UUID{old.id}, old.former...) {
		if id != uuid.Nil {
			b.s.destroyed = append(b.s.destroyed, topology.Replica{Ordinal: b.ordinal, Disk: id})
		}
	}
	if b.s.mutation == diskIgnored && old.id != uuid.Nil {
		if err := b.disk.setIdentity(identity{Disk: old.id, Start: old.start}); err != nil {
			panic(err)
		}
	}
}

// self is what the broker says of itself.
func (b *broker) self() topology.BrokerInfo { return b.owner.machine.Self() }

func (b *broker) knownRoutes() []ownership.Route {
	if b.routes == nil {
		b.routes = b.owner.machine.Routes()
	}
	return b.routes
}

// route looks a token up as this broker knows it.
func (b *broker) route(t token.Token) (ownership.Route, bool) {
	for _, r := range b.knownRoutes() {
		if r.Generation.Contains(t) {
			return r, true
		}
	}
	return ownership.Route{}, false
}
