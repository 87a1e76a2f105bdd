//go:build integration

package sim

import (
	"slices"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/ownership"
)

// kind is a kind of fault.
type kind int

const (
	kill         kind = iota // the process ends, the machine goes on
	powerCut                 // the machine ends, unsynced bytes are lost
	crashEffects             // the process ends between two effects
	crashDisk                // the machine ends in the middle of a step of the disk
	cutOneWay                // nothing gets from one broker to another
	cutBoth                  // nothing gets through between two brokers
	isolate                  // one broker is cut off
	breakConn                // connections for data break
	slowDisk                 // synchronous writes take long
	badDisk                  // writes and syncs fail
	pause                    // a process stands still, its clock goes on
	goodbye                  // a broker leaves in order and comes back
	storms                   // the network gets better or worse
	lostDisk                 // a broker comes back with an empty disk
	oldCopy                  // a broker comes back with a copy of its disk from before
	everybody                // all machines lose their power at once
	resize                   // N changes; only where it may
	kinds

	blackout   // a majority or more loses power; only with Config.Blackouts
	impairment // a hung or slow disk, packet loss or CPU throttling, for long enough to be detected
)

// storm lets faults come by chance for a while.
func (s *Sim) storm() {
	s.lossBudget = 1
	if len(s.brokers) == 1 || s.cfg.Most > s.cfg.Brokers {
		s.lossBudget = 0
	}
	if s.chance(0.8) || s.cfg.Blackouts {
		s.run(10*time.Second, func() bool { return s.genesisDone() }) // else the first decision is made in the storm
	}
	until := s.now + s.cfg.Faulty
	for s.now < until {
		s.run(s.between(0, 2*s.cfg.Every), nil)
		s.fault()
	}
}

// genesisDone tells whether every broker knows the first generations.
func (s *Sim) genesisDone() bool {
	for _, b := range s.brokers[:s.size] {
		if !b.up {
			return false
		}
		if _, ok := b.route(0); !ok {
			return false
		}
	}
	return true
}

func (s *Sim) fault() {
	k := kind(s.rng.IntN(int(kinds)))
	if s.cfg.Kinds != nil {
		k = s.cfg.Kinds[s.rng.IntN(len(s.cfg.Kinds))]
	}
	here := s.here()
	b := here[s.rng.IntN(len(here))]
	o := here[s.rng.IntN(len(here))]
	scales := s.cfg.Most > s.cfg.Brokers
	if scales && s.chance(0.15) {
		k = resize
	}
	d := s.between(50*time.Millisecond, time.Second)
	if s.chance(0.4) {
		d = s.between(time.Second, 5*time.Second)
	}
	if s.cfg.Zones > 0 && k != resize && s.chance(0.2) {
		s.zoneFault(b, d)
		return
	}
	switch k {
	case kill, powerCut:
		b.crash(k == powerCut)
		b.comeBack(d)
	case crashEffects:
		b.crashIn = 1 + s.rng.IntN(12)
		b.comeBack(d + time.Second)
	case crashDisk:
		b.disk.fs.CrashAt(1 + s.rng.IntN(10))
		b.comeBack(d + time.Second)
	case cutOneWay:
		s.cut(d, [2]topology.Ordinal{b.ordinal, o.ordinal})
	case cutBoth:
		s.cut(d, [2]topology.Ordinal{b.ordinal, o.ordinal}, [2]topology.Ordinal{o.ordinal, b.ordinal})
	case isolate:
		var links [][2]topology.Ordinal
		for _, other := range s.brokers {
			links = append(links, [2]topology.Ordinal{b.ordinal, other.ordinal}, [2]topology.Ordinal{other.ordinal, b.ordinal})
		}
		s.cut(d, links...)
	case breakConn:
		for _, c := range append([]*conn(nil), s.net.conns...) {
			if s.chance(0.3) {
				c.breakUp()
			}
		}
	case slowDisk:
		b.slowDisk = s.between(20*time.Millisecond, 600*time.Millisecond)
		s.tracef(b, "SLOW DISK %v", b.slowDisk)
		s.after(d, func() { b.slowDisk = 0 })
	case badDisk:
		if !s.cfg.Interval { // there a flush that fails loses what was acknowledged: it would be a lost disk
			s.badDisk(b, d)
		}
	case pause:
		b.pause(d)
	case goodbye:
		b.leave(d)
	case storms:
		s.weather(s.rng.Float64()*s.rng.Float64()*0.3, s.rng.Float64()*s.rng.Float64()*0.3, s.rng.Float64()*s.rng.Float64()*0.3, s.between(0, 2*time.Second))
	case lostDisk:
		if s.mayLose(b) {
			b.loseDisk()
			b.comeBack(d)
		}
	case oldCopy:
		if !b.up || scales { // a broker that comes later has not met the disk itself
			return
		}
		s.restoreLater(b)
	case resize:
		if scales {
			n := 1 + s.rng.IntN(s.cfg.Most)
			if s.brokers[0].disk.start == 0 {
				n = max(n, 2) // an empty disk and N = 1 are the beginning of a cluster
			}
			s.resize(n)
		}
	case impairment:
		causes := topology.ImpairmentCauses
		b.impair(causes[s.rng.IntN(len(causes))], d+5*time.Second)
	case blackout:
		s.blackout(d)
	case everybody:
		for _, b := range s.brokers {
			b.crash(true)
			b.comeBack(s.between(0, d))
		}
	}
}

// restoreLater makes a copy of a disk and puts it back some time later. That is found out by the number of the start (O12):
// so all peers must have met a later one. A copy that was made during the last start would pass for the disk itself.
func (s *Sim) restoreLater(b *broker) {
	old := b.disk.copy(s.rng.Uint64())
	s.tracef(b, "a copy of the disk is made")
	var try func()
	try = func() {
		switch {
		case s.calm || b.disk.id != old.id:
			return
		case slices.ContainsFunc(s.brokers, func(o *broker) bool { return o != b && b.disk.seen[o.ordinal] <= old.start }):
			s.after(300*time.Millisecond, try)
			return
		}
		if !s.mayLose(b) {
			s.after(300*time.Millisecond, try)
			return
		}
		b.crash(false)
		s.tracef(b, "DISK REPLACED BY A COPY")
		b.disk = old
		b.comeBack(s.between(0, time.Second))
	}
	s.after(time.Second, try)
}

// passes tells whether a copy has been started so often that some peer does not know a start as high.
func (d *disk) passes(b *broker) bool {
	return slices.ContainsFunc(b.s.brokers, func(o *broker) bool { return o != b && d.seen[o.ordinal] < d.start })
}

// comeBack starts the broker again after a while, whatever has happened to it by then.
func (b *broker) comeBack(d time.Duration) {
	b.s.after(d, func() {
		if !b.up {
			b.start()
		}
	})
}

// mayLose takes a disk from the budget: what P7 promises holds while fewer than a majority are lost, counted since repair
// has completed last.
func (s *Sim) mayLose(*broker) bool {
	if s.cfg.Blackouts {
		return s.genesisKnown()
	}
	if s.oneLeft && s.notRing() != "" {
		return false // a decision may be on its way that names one replica only, and whoever finds it must finish it
	}
	s.oneLeft = s.oneLeft && s.size == 1
	if s.lossBudget == 0 {
		if len(s.brokers) == 1 || !s.repaired() || s.single() || s.proposesLostDisk() {
			return false
		}
		s.tracef(nil, "all is repaired, so a disk may be lost again")
		s.lossBudget = 1
	}
	s.lossBudget--
	return true
}

// proposesLostDisk reports whether a proposal that may still be decided has a destroyed disk as a replica.
// The loss of another disk would leave its generation without a quorum.
func (s *Sim) proposesLostDisk() bool {
	isDestroyed := func(r topology.Replica) bool {
		return slices.ContainsFunc(s.destroyed, func(lost topology.Replica) bool { return lost.Disk == r.Disk })
	}
	isClosed := func(id topology.GenerationID) bool { return s.check.decisions[id] != nil }
	for _, proposal := range s.proposals {
		if slices.ContainsFunc(proposal.Closes, isClosed) {
			continue
		}
		for _, g := range proposal.Next {
			if slices.ContainsFunc(g.Replicas, isDestroyed) {
				return true
			}
		}
	}
	return false
}

// repaired tells whether each replica has all that was decided before its generation (P6).
func (s *Sim) repaired() bool {
	for _, b := range s.here() {
		if !b.up || b.disk.old || b.disk.fs.Crashed() { // a copy that was put back will be refused
			return false
		}
	}
	for _, g := range s.check.openGenerations() {
		for _, r := range g.Replicas {
			b := s.brokers[r.Ordinal]
			if b.disk.id != r.Disk || !b.replica.has(g.ID()) {
				return false
			}
			for _, e := range b.replica.begins[g.ID()] {
				if g.Contains(e.Token()) && !s.deleted(e.Log) && (b.store.Info(e.Log).End < e.End || len(b.store.Gaps(e.Log, e.End)) > 0) {
					return false
				}
			}
		}
	}
	return len(s.check.gens) > 0
}

func (s *Sim) cut(d time.Duration, links ...[2]topology.Ordinal) {
	for _, l := range links {
		if l[0] != l[1] {
			s.net.cut[l] = true
			s.tracef(nil, "CUT b%d to b%d", l[0], l[1])
		}
	}
	s.after(d, func() {
		for _, l := range links {
			delete(s.net.cut, l)
		}
		s.tracef(nil, "MENDED %v", links)
	})
}

// badDisk makes some writes and syncs of the logs fail for a while. The database keeps working: it ends the broker.
func (s *Sim) badDisk(b *broker, d time.Duration) {
	s.tracef(b, "BAD DISK")
	fs, p := b.disk.fs, s.between(1, 10)
	fs.Fail(func(op memfs.Op) error {
		if (op.Kind == memfs.OpWrite || op.Kind == memfs.OpSync) && b.up && s.rng.IntN(10) < int(p) {
			return syscall.EIO
		}
		return nil
	})
	s.after(d, func() { fs.Fail(nil) })
}

// leave says goodbye, ends in order once others lead, or after d, and comes back.
func (b *broker) leave(d time.Duration) {
	s := b.s
	if !b.up || s.now < b.pausedUntil {
		return
	}
	b.sayGoodbye()
	s.after(d, b.guard(func() {
		s.tracef(b, "END")
		if err := b.store.Close(); err != nil {
			s.tracef(b, "close: %v", err)
		}
		b.end()
		b.disk.fs.Kill()
		b.comeBack(s.between(0, 2*time.Second))
	}))
}

// sayGoodbye begins a graceful shutdown.
func (b *broker) sayGoodbye() {
	s := b.s
	s.tracef(b, "GOODBYE")
	b.ownerEvent(ownership.Leave{})
	run := b.run
	for _, other := range s.brokers {
		if other != b {
			s.net.post(b.ordinal, other.ordinal, 0, func() {
				if other.up {
					other.whenAwake(func() { other.ownerEvent(ownership.PeerLeaving{Ordinal: b.ordinal, Run: run}) })
				}
			})
		}
	}
}
