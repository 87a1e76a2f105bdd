package replication

import (
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// A follower normally learns a high watermark from the log's next batch or from the next heartbeat.
// That is too late for the consumers that read from it, so a leader sends such a follower a heartbeat
// as soon as the high watermark moves (P14). Other followers get no additional messages.

// servesReadsFor is how long a ServesReads event has effect.
const servesReadsFor = 5 * time.Second

// ServesReads reports that consumers read from a peer.
type ServesReads struct{ Peer topology.Ordinal }

func (ServesReads) event() {}

func (c *Core) servesReads(f *follower) bool { return c.now.Before(c.readUntil[f.ordinal]) }

// announceCommits sends the high watermarks that moved in this Step to the followers that serve reads.
func (c *Core) announceCommits() {
	for _, g := range c.order {
		if !g.committed {
			continue
		}
		g.committed = false
		sent := false
		for _, f := range g.followers {
			if f.synced && !g.sealed && c.servesReads(f) {
				c.heartbeat(f)
				sent = true
			}
		}
		if sent {
			c.settleChanged(g)
		}
	}
}

// ServesReads makes this broker announce commits to a peer at once, for the next few seconds.
func (r *Runner) ServesReads(peer topology.Ordinal) { r.step(ServesReads{Peer: peer}) }

// Followed returns the open generation in which this broker follows log, and the decided bounds of
// log at its beginning. The local store may not have reached either bound. It takes no lock.
func (r *Runner) Followed(log topology.LogID, layout topology.Layout) (_ topology.GenerationID, decided topology.LogEnd, ok bool) {
	at := layout.Token(log.Partition)
	for _, v := range *r.followed.Load() {
		if v.of.Contains(at) {
			decided, _ = topology.FindEnd(v.begins, log)
			return v.id, decided, true
		}
	}
	return topology.GenerationID{}, decided, false
}
