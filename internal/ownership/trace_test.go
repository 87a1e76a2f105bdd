package ownership

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

var update = flag.Bool("update", false, "rewrite the traces in testdata")

const traceLegend = `# Written by TestTraces. The ring has 24 parts, and [0,8)v1 is version 1 of the first eight.
# Ballot 2.b1 is round 2 of broker 1. p0=3/2 means that partition 0 ends at offset 3, and is known to be
# committed below 2. A proposer's own votes show only as writes. Other ranges and gossip are left out.

`

// TestTraces compares the examples of the package comment with their golden files.
func TestTraces(t *testing.T) {
	for name, c := range map[string]struct {
		brokers int
		story   func(*tracer) (shown []*topology.Decision)
	}{
		"failover": {3, traceFailover},
		"adoption": {3, traceAdoption},
		"split":    {2, traceSplit},
		"join":     {3, traceJoin},
	} {
		t.Run(name, func(t *testing.T) {
			tr := newTracer(t, c.brokers)
			got := traceLegend + tr.print(c.story(tr))
			path := filepath.Join("testdata", name+".trace")
			if *update {
				if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if want, err := os.ReadFile(path); err != nil || got != string(want) {
				t.Errorf("the trace differs from %s (%v); -update rewrites it:\n%s", path, err, got)
			}
		})
	}
}

func traceFailover(tr *tracer) []*topology.Decision {
	tr.cut[[2]int{0, 2}] = true
	tr.produce()
	tr.run(10 * time.Millisecond)
	clear(tr.cut)
	tr.narrate("b0 dies. Only b1 has received its last records.")
	tr.nodes[0].crash()
	return []*topology.Decision{tr.await(2, reasonFailover)}
}

func traceAdoption(tr *tracer) []*topology.Decision {
	first := tr.nodes[2].m.history.Open()[0].ID()
	tr.narrate("b0 dies.")
	tr.nodes[0].crash()
	tr.runUntil(time.Second, func() bool {
		r := tr.nodes[2].m.registers[first]
		return r != nil && r.Accepted != nil
	})
	tr.narrate("b1 dies before it hears that its decision is final. b0 restarts, and knows nothing of it.")
	tr.nodes[1].crash()
	tr.nodes[0].boot()
	tr.runUntil(10*time.Second, func() bool { return tr.nodes[0].versionAt(first.Start) == 3 })
	tr.run(10 * time.Millisecond)
	h := tr.nodes[0].m.history
	return h.Chain(first.Version, []topology.Generation{*h.Generation(first)})
}

func traceSplit(tr *tracer) []*topology.Decision {
	tr.narrate("b2 is added.")
	tr.resize(3)
	tr.nodes[2].boot()
	return []*topology.Decision{tr.await(0, reasonSplit)}
}

func traceJoin(tr *tracer) []*topology.Decision {
	tr.resize(2)
	join := tr.await(0, reasonJoin)
	steps := tr.lines
	tr.lines = nil
	tr.narrate("b2 is removed. These decisions prepare the join:")
	for _, d := range tr.nodes[0].m.history.Ancestors(join, 1) {
		tr.narrate("  " + describeDecision(tr.nodes[0], d))
	}
	tr.lines = append(tr.lines, steps...)
	return []*topology.Decision{join}
}

// tracer describes what the machines of a world do. Every message takes half a millisecond.
type tracer struct {
	*world
	began    time.Time
	lines    []traceLine
	requests map[[2]uint64]traceRequest // by receiver and id
}

type traceLine struct {
	closes []topology.GenerationID // the generations whose closing it concerns; nil for narration
	text   string
}

type traceRequest struct {
	from   topology.Ordinal
	closes []topology.GenerationID
}

// newTracer returns a settled cluster with two records in each log.
func newTracer(t *testing.T, brokers int) *tracer {
	tr := &tracer{world: newWorld(t, 1, brokers), requests: map[[2]uint64]traceRequest{}}
	tr.maxDelay = 1
	tr.startAll()
	tr.settle(time.Second)
	for range 2 {
		tr.produce()
		tr.run(time.Second)
	}
	tr.began = tr.now
	tr.onStep = tr.record
	return tr
}

func (tr *tracer) narrate(text string) { tr.lines = append(tr.lines, traceLine{text: "# " + text}) }

// await returns the first decision for a reason, once a broker and then its peers have learned it.
func (tr *tracer) await(broker int, why reason) (found *topology.Decision) {
	learned := tr.runUntil(time.Minute, func() bool {
		decisions := tr.nodes[broker].m.Decisions()
		found = decisions[len(decisions)-1]
		return found.Next[0].Reason == why.name
	})
	if !learned {
		tr.fail("no decision has the reason %q", why.name)
	}
	tr.run(10 * time.Millisecond)
	return found
}

// print returns the narration, and the lines that concern the decisions.
func (tr *tracer) print(shown []*topology.Decision) string {
	isShown := func(id topology.GenerationID) bool {
		return slices.ContainsFunc(shown, func(d *topology.Decision) bool { return slices.Contains(d.Closes, id) })
	}
	var out []string
	for _, line := range tr.lines {
		if line.closes == nil || slices.ContainsFunc(line.closes, isShown) {
			out = append(out, line.text+"\n")
		}
	}
	return strings.Join(slices.Compact(out), "") // a probe may coincide with the digest for a new peer
}

func (tr *tracer) record(n *node, ev Event, effects []Effect) {
	add := func(closes []topology.GenerationID, format string, args ...any) {
		if len(closes) > 0 {
			ms := tr.now.Sub(tr.began).Seconds() * 1000
			tr.lines = append(tr.lines, traceLine{closes, fmt.Sprintf("%7.1fms b%d %s", ms, n.ordinal, fmt.Sprintf(format, args...))})
		}
	}
	switch ev := ev.(type) {
	case Request:
		tr.requests[[2]uint64{uint64(n.ordinal), ev.ID}] = traceRequest{ev.From, concerns(tr.nodes[ev.From], topology.Ordinal(n.ordinal), ev.Req)}
	case PeerDown:
		add(ledBy(n, ev.Ordinal), "sees that b%d is down", ev.Ordinal)
	case Sealed:
		add([]topology.GenerationID{ev.Gen}, "has sealed %s with%s", describeGeneration(n, ev.Gen), describeStates(ev.States))
	case Fetched:
		add([]topology.GenerationID{ev.Gen}, "has copied the records")
	}
	for _, effect := range effects {
		switch e := effect.(type) {
		case Call:
			add(concerns(n, e.To, e.Req), "-> b%d %s", e.To, describeMessage(n, e.Req))
		case Reply:
			req := tr.requests[[2]uint64{uint64(n.ordinal), e.ID}]
			if text := describeMessage(n, e.Resp); text != "" {
				add(req.closes, "-> b%d %s", req.from, text)
			}
		case Persist:
			for _, kv := range e.Puts {
				closes, text := describeWrite(n, kv)
				add(closes, "persists %s", text)
			}
		case Apply:
			add(e.Decision.Closes, "truncates its logs to%s", describeEnds(e.Decision.Ends))
		case Open:
			role := "follows"
			if int(e.Gen.Leader) == n.ordinal {
				role = "leads"
			}
			add(e.Gen.Parents, "%s %s from%s", role, describeGeneration(n, e.Gen.ID()), describeEnds(e.Begins))
		}
	}
}

// concerns returns the generations whose closing a request serves.
func concerns(from *node, to topology.Ordinal, req any) (ids []topology.GenerationID) {
	switch req := req.(type) {
	case topology.Propose:
		return generationIDs(req.Closing)
	case topology.Copy:
		return []topology.GenerationID{req.Closing}
	case topology.Accept:
		return req.Decision.Closes
	case topology.Commit:
		return req.Decision.Closes
	case topology.AskUp:
		return ledBy(from, req.About)
	case topology.SplitStart:
		return ledBy(from, to)
	case topology.Digest: // only probes are shown
		if from.m != nil {
			return slices.DeleteFunc(sortedIDs(from.m.proposer.attempts), func(id topology.GenerationID) bool {
				return !from.m.proposer.attempts[id].probing[to]
			})
		}
	}
	return nil
}

func ledBy(n *node, leader topology.Ordinal) (ids []topology.GenerationID) {
	if n.m == nil {
		return nil
	}
	for _, g := range n.m.history.Open() {
		if g.Leader == leader {
			ids = append(ids, g.ID())
		}
	}
	return ids
}

// describeMessage returns "" for a mere acknowledgement.
func describeMessage(n *node, msg any) string {
	switch m := msg.(type) {
	case topology.AskUp:
		return fmt.Sprintf("AskUp: is b%d up?", m.About)
	case topology.Up:
		return fmt.Sprintf("Up: %v", m.Up)
	case topology.SplitStart:
		return "SplitStart"
	case topology.Digest:
		return "Digest (a probe, or its response)"
	case topology.Propose:
		return fmt.Sprintf("Propose %s: close %s", describeBallot(m.Ballot), describeGenerations(n, generationIDs(m.Closing)))
	case topology.Promise:
		if m.Outcome != topology.OutcomePromised {
			return fmt.Sprintf("Promise rejected: %s %s", m.Outcome, describeBallot(m.Ballot))
		}
		text := fmt.Sprintf("Promise %s:%s", describeBallot(m.Ballot), describeStates(m.States))
		if m.Accepted != nil {
			text += fmt.Sprintf("; accepted at %s: %s", describeBallot(m.Accepted.Ballot), describeDecision(n, m.Accepted))
		}
		return text
	case topology.Copy:
		text := "Copy:"
		for _, p := range m.Pieces {
			text += fmt.Sprintf(" p%d [%d,%d) from b%d;", p.Log.Partition, p.From, p.To, p.Source)
		}
		return strings.TrimSuffix(text, ";")
	case topology.Copied:
		return "Copied" + unless(m.Outcome, topology.OutcomeCopied)
	case topology.Accept:
		return fmt.Sprintf("Accept %s: %s", describeBallot(m.Decision.Ballot), describeDecision(n, &m.Decision))
	case topology.Accepted:
		return "Accepted " + describeBallot(m.Ballot) + unless(m.Outcome, topology.OutcomeAccepted)
	case topology.Commit:
		return "Commit"
	}
	return ""
}

// unless describes an outcome that is not the usual one.
func unless(outcome, usual topology.Outcome) string {
	if outcome == usual {
		return ""
	}
	return fmt.Sprint(" rejected: ", outcome)
}

// describeWrite describes a stored vote or decision. For other values it returns no generation.
func describeWrite(n *node, kv KV) (closes []topology.GenerationID, text string) {
	var r storedRegister
	var d storedDecision
	switch key := string(kv.Key); {
	case strings.HasPrefix(key, decisionPrefix) && json.Unmarshal(kv.Value, &d) == nil:
		return d.Decision.Closes, "the decision as committed"
	case strings.HasPrefix(key, promisePrefix) && json.Unmarshal(kv.Value, &r) == nil:
		vote := "promise"
		if r.Accepted != nil && r.Accepted.Ballot == r.Promised {
			vote = "acceptance"
		}
		id := r.Closing.ID()
		return []topology.GenerationID{id}, fmt.Sprintf("its %s %s for %s", vote, describeBallot(r.Promised), describeGeneration(n, id))
	}
	return nil, ""
}

func describeBallot(b topology.Ballot) string { return fmt.Sprintf("%d.b%d", b.Round, b.Ordinal) }

func describeRange(g *topology.Generation) string {
	const parts = 24
	return fmt.Sprintf("[%d,%d)v%d", token.Index(parts, g.Start), cmp.Or(token.Index(parts, g.End), parts), g.Version)
}

func describeGeneration(n *node, id topology.GenerationID) string {
	if g := n.m.history.Generation(id); g != nil {
		return describeRange(g)
	}
	return "genesis"
}

func describeGenerations(n *node, ids []topology.GenerationID) string {
	var names []string
	for _, id := range ids {
		names = append(names, describeGeneration(n, id))
	}
	return strings.Join(names, " and ")
}

func describeDecision(n *node, d *topology.Decision) string {
	var next []string
	for _, g := range d.Next {
		next = append(next, fmt.Sprintf("%s led by b%d, followers %v", describeRange(&g), g.Leader, g.Followers))
	}
	return fmt.Sprintf("%s %s => %s; ends%s", d.Next[0].Reason, describeGenerations(n, d.Closes), strings.Join(next, " and "), describeEnds(d.Ends))
}

func describeStates(states []topology.LogState) (text string) {
	for _, s := range states {
		text += fmt.Sprintf(" p%d=%d/%d", s.Log.Partition, s.End, s.HighWatermark)
	}
	return text
}

func describeEnds(ends []topology.LogEnd) (text string) {
	for _, e := range ends {
		text += fmt.Sprintf(" p%d=%d", e.Log.Partition, e.End)
	}
	return text
}
