//go:build integration

package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/ownership"
)

// simMargin is small, so that logs reach the bound on their unflushed offsets.
const simMargin = 16

var blackoutKinds = []kind{blackout, blackout, powerCut, kill, crashEffects, crashDisk, cutBoth, isolate, breakConn, slowDisk, pause, goodbye}

func blackouts() Config {
	return Config{Interval: true, Blackouts: true, Kinds: blackoutKinds}
}

// TestO21BlackoutSeeds cuts the power of any number of brokers, also while they recover.
func TestO21BlackoutSeeds(t *testing.T) {
	t.Parallel()
	runSeeds(t, 20, blackouts())
}

func TestO21BlackoutSeedsWithADestroyedDisk(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	cfg := blackouts()
	cfg.Brokers = 3
	cfg.DestroysDisk = true
	runSeeds(t, 20, cfg)
}

func TestO21ScaleBlackoutSeeds(t *testing.T) {
	t.Parallel()
	cfg := blackouts()
	cfg.Most = 6
	if !*allSeeds && !seeds.Chosen() {
		t.Skip("needs -all-seeds")
	}
	runSeeds(t, 11, cfg)
}

// A majority loses acknowledged records with its power. The range resumes above them.
func TestO21MajorityResumesWithoutReusingOffsets(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ brokers, cut int }{{1, 1}, {2, 2}, {3, 2}, {3, 3}} {
		t.Run(fmt.Sprintf("%d of %d", c.cut, c.brokers), func(t *testing.T) {
			cfg := blackouts()
			cfg.Brokers = c.brokers
			script(t, 2, cfg, func(s *Sim) {
				at, last := s.writeUnflushed(simMargin + 5)
				s.powerOff(s.brokers[:c.cut]...)
				for _, b := range s.brokers {
					b.lazy = false
					b.start()
				}
				next := s.write(at, 10*time.Second)
				s.expect(next > last, "offset %d was assigned after %d", next, last)
				s.expect(s.latest(at).Reason == topology.ReasonPowerLoss, "resumed by %q", s.latest(at).Reason)
			})
		})
	}
}

// The third replica may have the only copy, so the other two wait for it.
func TestO21RangeWaitsForEveryReplica(t *testing.T) {
	t.Parallel()
	script(t, 2, blackouts(), func(s *Sim) {
		at, _ := s.writeUnflushed(5)
		s.wait(200 * time.Millisecond)
		s.brokers[2].flush()
		s.powerOff(s.brokers...)
		s.brokers[0].start()
		s.brokers[1].start()
		s.wait(5 * time.Second)
		s.expect(s.latest(at).Version == 1, "closed without the third replica")
		s.brokers[2].start()
		s.write(at, 10*time.Second)
		s.expect(len(s.check.lost) == 0, "lost %v", s.check.lost)
	})
}

// If the third disk is lost too, an operator can resume the range on the heirs (O17).
func TestO21OperatorResumesWithHeirs(t *testing.T) {
	t.Parallel()
	script(t, 2, blackouts(), func(s *Sim) {
		s.ready()
		at := s.natural(0)
		last := s.write(at, time.Second)
		s.wait(time.Second)
		lost := topology.Recover{Margin: simMargin, Lost: []topology.Replica{{Ordinal: 2, Disk: s.brokers[2].disk.id}}}
		s.powerOff(s.brokers...)
		s.brokers[2].loseDisk()
		for _, b := range s.brokers {
			b.start()
		}
		s.wait(5 * time.Second)
		s.expect(s.latest(at).Version == 1, "closed without an operator")
		var got topology.Recovered
		s.brokers[0].owner.ask(0, lost, func(resp any) { got, _ = resp.(topology.Recovered) })
		s.until("the operator is heard", time.Second, func() bool { return len(got.Ranges) == 3 })
		s.expect(s.write(at, 10*time.Second) > last+simMargin, "no margin")
	})
}

// A database may not list the former ids of its disk.
func TestO21FormerIDsAreInferred(t *testing.T) {
	t.Parallel()
	script(t, 2, blackouts(), func(s *Sim) {
		at, last := s.writeUnflushed(5)
		s.wait(200 * time.Millisecond) // until every disk has the log
		s.powerOff(s.brokers...)
		for _, b := range s.brokers {
			b.lazy, b.forgetful = false, true
			b.start()
		}
		s.expect(s.write(at, 10*time.Second) > last, "an offset was reused")
	})
}

// writeUnflushed stops the periodic flushes and writes n records. It returns their range and the last offset.
func (s *Sim) writeUnflushed(n int) (at token.Token, last topology.Offset) {
	s.ready()
	at = s.natural(0)
	for _, b := range s.brokers {
		b.lazy = true
	}
	for range n {
		last = s.write(at, 5*time.Second)
	}
	return at, last
}

// powerOff stops machines, whether or not their brokers run.
func (s *Sim) powerOff(list ...*broker) {
	for _, b := range list {
		if s.tracef(b, "POWER OFF"); b.up {
			b.end()
		}
		b.disk.fs.Crash()
	}
}

// blackout cuts the power of most or all brokers, sometimes after their flushes have stalled.
func (s *Sim) blackout(d time.Duration) {
	if !s.genesisKnown() {
		return
	}
	for _, b := range s.brokers {
		b.lazy = s.chance(0.7)
	}
	s.wait(s.between(0, d))
	list := s.here()
	if i := s.rng.IntN(2 * len(list)); i < len(list) && len(list) > 2 {
		list = slices.Delete(slices.Clone(list), i, i+1)
	}
	destroys := s.cfg.DestroysDisk && len(s.destroyed) == 0 && s.repaired()
	s.powerOff(list...)
	if destroys {
		list[s.rng.IntN(len(list))].loseDisk()
	}
	for _, b := range s.brokers {
		b.lazy = false
		b.comeBack(s.between(0, d))
	}
}

func (s *Sim) genesisKnown() bool { return len(s.check.gens) > 0 }

// flush is the periodic flush of flush=interval.
func (b *broker) flush() {
	err := b.store.Checkpoint()
	if b.diskCrashed() || err != nil {
		b.s.tracef(b, "checkpoint: %v", err)
		return
	}
	b.disk.flushed = map[topology.LogID]data.LogInfo{}
	for _, log := range b.store.Logs() {
		if info := b.store.Info(log); len(b.store.Gaps(log, info.End)) == 0 {
			b.disk.flushed[log] = info
		}
	}
}

func (b *broker) formerDisks(st ownership.State) []uuid.UUID {
	former := b.disk.former
	if b.forgetful {
		former = nil
	}
	return ownership.InferFormer(st, topology.Replica{Ordinal: b.ordinal, Disk: b.disk.id}, former, func(r token.Range) bool {
		return slices.ContainsFunc(b.store.Logs(), func(log topology.LogID) bool { return r.Contains(b.s.tokenOf(log)) })
	})
}

// lostPower checks that d loses only records that no replica had flushed, and then forgets them.
// Their offsets stay in acked, so that a second use of one fails the run.
func (c *checker) lostPower(d topology.Decision) {
	s, g := c.s, c.gens[d.Closes[0]]
	for _, e := range d.Ends {
		if s.deleted(e.Log) {
			continue
		}
		begin, _ := c.made[g.ID()].Ended(e.Log)
		kept, flushed := d.RecordsEnd(e), begin.End
		if d.Margin == 0 {
			kept -= simMargin
		}
		var disks []*disk // that have the log
		for _, r := range g.Replicas {
			disk := s.brokers[r.Ordinal].disk
			if f := disk.flushed[e.Log]; f.Version == g.Version {
				flushed = max(flushed, f.End)
			}
			if disk.held[e.Log] > 0 {
				disks = append(disks, disk)
			}
		}
		if flushed > max(kept, begin.End) {
			s.fail("%s was flushed up to %d, and its records end at %d (O21)", s.logName(e.Log), flushed, kept)
		}
		if d.Margin == 0 || len(disks) == 0 && e.End > 0 { // nobody fills the margin
			s.forced = append(s.forced, d)
		}
		for o := flushed; o < e.End; o++ {
			if o < kept && slices.ContainsFunc(disks, func(d *disk) bool { return d.has(e.Log, o) }) {
				continue
			} else if o < kept {
				s.forced = append(s.forced, d)
			}
			if v, ok := c.shown[e.Log][o]; ok {
				c.lost[v] = true
				delete(c.where, v)
				delete(c.shown[e.Log], o)
			}
		}
	}
}

// has reports whether an offset survived the last start. Unflushed pages reach a disk in any order, so
// a power loss can tear a batch and keep the next one.
func (d *disk) has(log topology.LogID, o topology.Offset) bool {
	return o < d.held[log] && !slices.ContainsFunc(d.gaps[log], func(g data.OffsetRange) bool { return g.From <= o && o < g.To })
}
