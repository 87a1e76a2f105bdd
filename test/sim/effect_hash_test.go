//go:build integration

package sim

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"hash"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

var hashFile = flag.String("hashes", "", "write the hash of each run of TestEffectHashes to this file")

// TestEffectHashes shows that a change to package ownership has kept its behavior. It hashes every
// effect of every Machine, in 200 short runs. Write the hashes before and after the change, and compare
// the files. They are not golden files, because any change to replication or storage also alters them.
func TestEffectHashes(t *testing.T) {
	if *hashFile == "" {
		t.Skip("needs -hashes")
	}
	var out strings.Builder
	var seed uint64
	for _, run := range hashedRuns() {
		for range run.seeds {
			seed++
			s := New(seed, run.cfg)
			s.effectHash = sha256.New()
			if err := s.Run(); err != nil {
				t.Errorf("%s, seed %d: %v", run.name, seed, err)
			}
			fmt.Fprintf(&out, "%s %d %x\n", run.name, seed, s.effectHash.Sum(nil))
		}
	}
	if err := os.WriteFile(*hashFile, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

type hashedRun struct {
	name  string
	seeds int
	cfg   Config
}

// hashedRuns have many faults and few records, so that most of their time goes to decisions.
func hashedRuns() []hashedRun {
	storm := func(cfg Config) Config {
		cfg.Writers = 2
		cfg.Think = 120 * time.Millisecond
		cfg.Faulty = 6 * time.Second
		cfg.Every = 200 * time.Millisecond
		return cfg
	}
	story := func(cfg Config, script func(*Sim)) Config {
		cfg.Loss = 0.000001 // zero would be drawn
		cfg.Slow = 20 * time.Millisecond
		cfg.Script = func(s *Sim) {
			s.ready()
			script(s)
		}
		cfg.Think = 120 * time.Millisecond
		return cfg
	}
	destroyed := blackouts()
	destroyed.Brokers = 3
	destroyed.DestroysDisk = true
	return []hashedRun{
		{"faults", 40, storm(Config{})},
		{"scaling", 24, storm(Config{Most: 4, Brokers: 3, Kinds: scaling.Kinds})},
		{"ring", 20, storm(Config{Brokers: 5, StoredRing: true, Kinds: scaling.Kinds})},
		{"zones", 4, storm(Config{Most: 5, Zones: 3, Partitions: []int{12}})},
		{"backlog", 10, storm(Config{Brokers: 3, MaxBacklog: 200})},
		{"disks", 10, storm(Config{Brokers: 3, Kinds: []kind{badDisk, slowDisk, impairment, lostDisk, kill}})},
		{"blackouts", 16, storm(blackouts())},
		{"destroyed", 10, storm(destroyed)},
		{"interrupted", 30, story(Config{Brokers: 3, Most: 4, Partitions: []int{12}}, interruptScaling)},
		{"interrupted-five", 26, story(Config{Brokers: 3, Most: 5, Partitions: []int{12}}, interruptScaling)},
		{"late-join", 6, story(lateJoinCluster, lateJoin)},
		{"derived-ends", 2, story(Config{Brokers: 6, Partitions: []int{6}}, returnAfterPeersLeft)},
		{"recovery", 2, story(shortHistory, func(s *Sim) { recoverOutdatedSurvivor(s, 3, true, false) })},
	}
}

// interruptScaling loses votes and kills brokers in the middle of splits and joins. Random faults seldom
// cancel a split, or leave a joint decision void.
func interruptScaling(s *Sim) {
	restart := func(b *broker) {
		s.after(0, func() {
			if b.up {
				b.crash(false)
				b.comeBack(s.between(0, 2*time.Second))
			}
		})
	}
	s.startLoad()
	s.net.filter = func(from, _ topology.Ordinal, msg any) bool {
		switch m := msg.(type) {
		case topology.Propose:
			if len(m.Next) == 2 && s.chance(0.15) {
				restart(s.brokers[m.Next[1].Leader])
			}
		case topology.Accept:
			if len(m.Closing) == 2 && s.chance(0.4) {
				restart(s.brokers[from])
				return false
			}
			return s.chance(0.7)
		case topology.Commit, topology.Digest:
			return s.chance(0.8)
		}
		return true
	}
	s.resize(s.cfg.Most)
	s.wait(10 * time.Second)
	s.resize(s.cfg.Brokers)
	s.wait(25 * time.Second)
	s.net.filter = nil
}

// hashEffects adds the effects of one Step. Peer messages count as the JSON that is sent.
func hashEffects(h hash.Hash, b *broker, effects []ownership.Effect) {
	for _, effect := range effects {
		fmt.Fprintf(h, "%d %d %T ", b.s.now, b.ordinal, effect)
		switch e := effect.(type) {
		case ownership.LogEntry:
			fmt.Fprint(h, e.Level, e.Msg)
			for _, f := range e.Fields {
				fmt.Fprintf(h, " %s=%T(%v)", f.Key, f.Value, f.Value)
			}
			continue
		case ownership.Reject, ownership.Fatal: // JSON would omit their errors
			fmt.Fprint(h, e)
			continue
		case ownership.Call:
			fmt.Fprintf(h, "%T", e.Req)
		case ownership.Reply:
			fmt.Fprintf(h, "%T", e.Resp)
		}
		if err := json.NewEncoder(h).Encode(effect); err != nil {
			panic(err)
		}
	}
}
