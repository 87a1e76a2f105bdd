package ownership

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// notes returns the log lines so far, with their fields.
func (r *rig) notes() (lines []string) {
	for _, e := range r.out {
		if n, ok := e.(LogEntry); ok {
			line := n.Msg
			for _, f := range n.Fields {
				line += fmt.Sprintf(" %s=%v", f.Key, f.Value)
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// noted counts the lines that have all of the words.
func (r *rig) noted(words ...string) (n int) {
	for _, line := range r.notes() {
		has := true
		for _, w := range words {
			has = has && strings.Contains(line, w)
		}
		if has {
			n++
		}
	}
	return n
}

// O14: a lasting loss of quorum is logged once, with the missing brokers, and so is its end.
func TestWaitsAreLogged(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1, 2)
	r.step(PeerDown{1})
	r.step(PeerDown{2})
	r.pass(300 * time.Millisecond)
	r.see(1)
	r.pass(5 * time.Second)
	if got := r.noted("quorum lost"); got != 0 {
		t.Errorf("a moment is logged: %v", r.notes())
	}
	r.step(PeerDown{1})
	r.pass(5 * time.Second)
	token := fmt.Sprint("token=", int64(r.gen(0).Start))
	if got := r.noted("quorum lost", token, "waits=broker 1: down; broker 2: down"); got != 1 {
		t.Errorf("logged %d times: %v", got, r.notes())
	}
	r.see(1)
	r.pass(5 * time.Second)
	if got := r.noted("quorum restored", token, "seconds="); got != 1 {
		t.Errorf("the end is logged %d times: %v", got, r.notes())
	}
}

// O11, O14: the log and the admin API name the brokers that genesis waits for.
func TestFoundingWaits(t *testing.T) {
	r := newRig(t, 1, 3)
	if got := r.m.bootstrapper.waitingFor(); got != "broker 0: down; broker 2: down" {
		t.Errorf("it waits for %q", got)
	}
	r.see(0)
	other := infoOf(2, 5)
	r.step(PeerSeen{other})
	if got := r.m.bootstrapper.waitingFor(); got != "broker 2: configured for 5 brokers, not 3" {
		t.Errorf("it waits for %q", got)
	}
	r.pass(3 * time.Second)
	if got := r.noted("cluster has not formed", "broker 2: configured for 5"); got != 1 {
		t.Errorf("logged %d times: %v", got, r.notes())
	}
	r.see(2)
	if got := r.m.bootstrapper.waitingFor(); got != "broker 0: bootstrapping the cluster" {
		t.Errorf("it waits for %q", got)
	}
	r.ask(0, topology.Commit{Decision: genesisOf(3)})
	r.pass(100 * time.Millisecond)
	if got := r.m.bootstrapper.waitingFor(); got != "" || r.noted("cluster formed") != 1 {
		t.Errorf("it waits for %q: %v", got, r.notes())
	}
}

// A failover logs its proposer, ballot, reason and promisers.
func TestAFailoverIsLogged(t *testing.T) {
	for _, tc := range []struct {
		name string
		ev   func(r *rig)
		why  string
	}{
		{"down", func(r *rig) { r.step(PeerDown{0}) }, "why=down"},
		{"silent", func(r *rig) { r.step(LeaderSilent{Gen: r.gen(0).ID(), Silent: true}) }, "why=no heartbeat received"},
		{"goodbye", func(r *rig) { r.step(PeerLeaving{Ordinal: 0}) }, "why=shutting down"},
		{"another disk", func(r *rig) {
			info := infoOf(0, 3)
			info.Disk, info.Run = named(0xd2, 0), named(0x41, 0)
			r.step(PeerSeen{info})
		}, "why=running with a different disk"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := member(t, 1, 3)
			r.see(0, 2)
			tc.ev(r)
			r.pass(20 * time.Millisecond)
			if c, _, ok := call[topology.AskUp](r, 2); ok {
				r.answer(c, topology.Up{})
			}
			r.pass(300 * time.Millisecond)
			if got := r.noted("closing a generation", "reason=failover", "round=", "leader=0", tc.why); got != 1 {
				t.Errorf("logged %d times: %v", got, r.notes())
			}
		})
	}
	r := member(t, 2, 3)
	r.see(0, 1)
	r.promise(1, r.gen(0), ballot(7, 1))
	if got := r.noted("promised a ballot", "proposer=1", "round=7"); got != 1 {
		t.Errorf("the promise is logged %d times: %v", got, r.notes())
	}
	r.ask(1, topology.Commit{Decision: after(r.gen(0), ballot(7, 1), 1)})
	if got := r.noted("generation committed", "leader=1", "proposer=1", "round=7", "version=2"); got != 1 {
		t.Errorf("the decision is logged %d times: %v", got, r.notes())
	}
}
