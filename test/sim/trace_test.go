//go:build integration

package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// broken is the panic that ends a run: an invariant does not hold.
type broken struct{ text string }

// fail ends the run.
func (s *Sim) fail(format string, args ...any) { panic(broken{fmt.Sprintf(format, args...)}) }

// tracef notes what happens. It costs nothing unless the run is one that shall be read: a seed that failed is run again.
func (s *Sim) tracef(b *broker, format string, args ...any) {
	if !s.tracing {
		return
	}
	who := "  "
	if b != nil {
		who = fmt.Sprintf("b%d", b.ordinal)
	}
	s.lines = append(s.lines, fmt.Sprintf("%10.4f %s ", s.now.Seconds(), who)+fmt.Sprintf(format, args...))
}

// Trace is the story of the run, its last part if it is long.
func (s *Sim) Trace(max int) string {
	lines := s.lines
	if len(lines) > max {
		lines = lines[len(lines)-max:]
	}
	return strings.Join(lines, "\n")
}

// The trace names things shortly: a range by its place on the ring, ids by their first digits.
func short(id uuid.UUID) string { return id.String()[:4] }

func (s *Sim) rangeName(start token.Token) string {
	if i, ok := s.places[start]; ok {
		return fmt.Sprintf("r%d", i)
	}
	return fmt.Sprint(int64(start))
}

func (s *Sim) genName(id topology.GenerationID) string {
	if id == topology.Genesis {
		return "genesis"
	}
	return fmt.Sprintf("%s.%d", s.rangeName(id.Start), id.Version)
}

func (s *Sim) logName(id topology.LogID) string {
	for i, t := range s.topics {
		if t.id == id.Topic {
			return fmt.Sprintf("t%d/%d", i, id.Partition)
		}
	}
	return id.String()
}

func ballotName(b topology.Ballot) string {
	return fmt.Sprintf("%d.%d.%s", b.Round, b.Ordinal, short(b.Run))
}

func (s *Sim) endsName(ends []topology.LogEnd) string {
	var b strings.Builder
	for _, e := range ends {
		fmt.Fprintf(&b, " %s=%d", s.logName(e.Log), e.End)
	}
	return b.String()
}

func (s *Sim) decisionName(d topology.Decision) string {
	var b strings.Builder
	for _, c := range d.Closes {
		fmt.Fprintf(&b, "%s ", s.genName(c))
	}
	b.WriteString("-> ")
	for _, g := range d.Next {
		fmt.Fprintf(&b, "%s led by %d.%s of", s.genName(g.ID()), g.Leader, short(g.Run))
		for _, r := range g.Replicas {
			fmt.Fprintf(&b, " %d:%s", r.Ordinal, short(r.Disk))
		}
		fmt.Fprintf(&b, " (%s) ", g.Reason)
	}
	fmt.Fprintf(&b, "ballot %s", ballotName(d.Ballot))
	if d.NoEnds {
		b.WriteString(" no ends")
	} else {
		b.WriteString(" ends" + s.endsName(d.Ends))
	}
	return b.String()
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.3fs", d.Seconds()) }

// trace tells of what happens in replication, but for heartbeats.
func (r *replica) trace(ev replication.Event) {
	s, b := r.b.s, r.b
	if !s.tracing {
		return
	}
	switch e := ev.(type) {
	case replication.Tick, *replication.BatchesRead:
	case *replication.Received:
		from := topology.Ordinal(-1)
		if c := r.conns[e.Conn]; c != nil {
			from = c.peer(b)
		}
		switch m := e.Msg.(type) {
		case *wire.Append:
			text := ""
			for _, c := range m.Entries {
				text += fmt.Sprintf(" %s at %d (hw %d)", s.logName(c.Log), c.Base, c.HighWatermark)
			}
			s.tracef(b, "<= b%d append %d in %s:%s", from, m.Seq, s.genName(m.Gen), text)
		case *wire.Ack:
			s.tracef(b, "<= b%d ack %d in %s %s %v", from, m.Seq, s.genName(m.Gen), m.Reason, m.Rejected)
		case *wire.Begin:
			s.tracef(b, "<= b%d begins %s", from, s.genName(m.Gen))
		case *wire.Ends:
			s.tracef(b, "<= b%d ends of %s: %s %v", from, s.genName(m.Gen), m.Reason, m.Logs)
		}
	case *replication.GroupCommit:
		s.tracef(b, "rep: round %d of %d chunks in %s", e.ID, len(e.Batches), s.genName(e.Gen))
	case replication.Applied:
		s.tracef(b, "rep: applied %s", s.decisionName(e.Decision))
	case replication.Opened:
		s.tracef(b, "rep: opened %s begins%s", s.genName(e.Gen.ID()), s.endsName(e.Begins))
	case replication.SealRequested:
		s.tracef(b, "rep: seal %s for %s", s.genName(e.Gen.ID()), ballotName(e.Ballot))
	case replication.Surveyed:
		text := ""
		for _, h := range e.Logs {
			text += fmt.Sprintf(" %s=%d,hw %d,v %d", s.logName(h.Log), h.End, h.HighWatermark, h.Version)
		}
		s.tracef(b, "rep: holds%s", text)
	default:
		s.tracef(b, "rep: %T%+v", ev, ev)
	}
}
