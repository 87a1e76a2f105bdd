package leader

import (
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A consumer's buffer holds a few responses. If each came from one partition, a slow consumer would
// not see its other partitions for minutes. A response is therefore shared:
//
//  1. Count the ready partitions that have a backlog. The others need too little to reserve space.
//  2. Each partition's turn gets an equal part of the remaining space, so what one does not use goes
//     to the later ones. A turn has at least one record or stored batch.
//  3. If the response is full before all have had a turn, the next one starts there (scan).
//
// Short turns have costs, which set lower bounds. Released libraries pass one turn to a batch handler
// (MinTurn). A stored batch is read again for each turn that takes a part of it, and each turn has an
// offset to store (pace).

// turn limits what one partition adds to a response.
type turn struct {
	minRecords int
	records    int
	bytes      int
}

var unlimitedTurn = turn{minRecords: math.MaxInt, records: math.MaxInt, bytes: math.MaxInt}

// isOver reports whether a partition that has added so much must yield to the next.
func (t turn) isOver(records, bytes int) bool {
	usedShare := records >= t.records || bytes >= t.bytes
	return usedShare && records >= t.minRecords
}

// LibraryBatchRecords is the default limit of a batch handler's call in the libraries.
const LibraryBatchRecords = 500

// MinTurn returns the default of r.MinTurn. r must not be clamped yet.
func MinTurn(r *core.PollRequest) int {
	switch {
	case len(r.Ack.Prefetched) == 0:
		return 1
	case r.MaxRecords > 0:
		return r.MaxRecords
	}
	return LibraryBatchRecords
}

// sharing divides one response.
type sharing struct {
	minRecords int
	recent     int                         // see pace.recent
	backlogs   map[topology.LogID]struct{} // those whose turn is still to come; nil until they are counted
	counted    int                         // how many there were at first
}

// nextTurn returns the limit of a claim that has waiting records to read.
func (c *collector) nextTurn(cl *claim, waiting topology.Offset) turn {
	s := &c.sharing
	fitsShortestTurn := min(int(waiting), c.records) <= s.minRecords
	if s.backlogs == nil && fitsShortestTurn {
		return unlimitedTurn // spares a poll at the tail the count
	}
	if s.backlogs == nil {
		s.backlogs = c.findBacklogs()
		s.counted = len(s.backlogs) + 1
	}
	delete(s.backlogs, cl.topic.Log(cl.partition))
	parts := len(s.backlogs) + 1
	if parts == 1 {
		return unlimitedTurn
	}
	t := turn{minRecords: s.minRecords, records: c.records / parts, bytes: c.bytes / parts}
	if s.recent >= fastConsumerBytes {
		t.records = math.MaxInt
		t.bytes = max(t.bytes, fastTurnBytes(s.recent, s.counted))
	}
	return t
}

// findBacklogs returns the session's ready partitions that have many unread records. It only
// estimates, because a claim may still fail.
func (c *collector) findBacklogs() map[topology.LogID]struct{} {
	ready := c.readyPartitions()
	capacity := min(c.records, c.bytes/defaultRecordSize)
	few := min(BacklogThreshold, capacity/(len(ready)+1))
	backlogs := make(map[topology.LogID]struct{}, len(ready))
	for log, next := range ready {
		info := c.dp.cfg.Logs.Info(log)
		if int(info.HighWatermark-max(next, info.Start)) > few {
			backlogs[log] = struct{}{}
		}
	}
	return backlogs
}

// readyPartitions returns the next offset of each partition that the scan has yet to visit, and that
// may have records for the session.
func (c *collector) readyPartitions() map[topology.LogID]topology.Offset {
	g := c.ses.Group
	g.Lock()
	defer g.Unlock()
	ready := map[topology.LogID]topology.Offset{}
	for i, sub := range c.ses.Subs {
		if !sub.Bound || sub.Owners.Stale() {
			continue
		}
		mask := sub.Owners.Mask(c.ses.ID)
		for n := sub.NextCandidate(mask, 0); n < sub.Topic.Partitions; n = sub.NextCandidate(mask, n+1) {
			p := topology.Partition(n)
			if !sub.Ready.IsSet(p) || c.scan.hasPassed(scanPosition{topic: i, partition: n}, len(c.ses.Subs)) {
				continue
			}
			if slices.Contains(c.paused, core.PartitionName{Topic: sub.Name, Partition: p}) {
				continue
			}
			if c.dp.cfg.Cluster.Leads(sub.Topic, p) {
				ready[sub.Topic.Log(p)] = nextOffset(sub, p)
			}
		}
	}
	return ready
}

// nextOffset returns where the group would continue to read p. The caller holds the group's lock.
func nextOffset(sub *members.Subscription, p topology.Partition) topology.Offset {
	if cursor := sub.Cursors.Cursor(p); cursor != nil {
		return cursor.Next()
	}
	stored, _ := sub.Stored(p)
	return stored
}

// hasPassed reports whether s has visited a partition, in a session with so many topics.
func (s *scan) hasPassed(at scanPosition, topics int) bool {
	round := (at.topic - s.start.topic + topics) % topics
	if round == 0 && at.partition < s.start.partition {
		round = topics
	}
	if round == s.round {
		return at.partition < s.next
	}
	return round < s.round
}

// fastConsumerBytes is more than a library prefetches. A session that causes so many bytes to be read
// within seconds gets longer turns, which still come round within seconds.
const fastConsumerBytes = 8 << 20

// A fast consumer's turns among many partitions are up to maxStretch times as long, because each turn
// ends in a write to its partition's offsets log. That write costs more than sending a short turn.
const (
	partitionsPerStretch = 8
	maxStretch           = 4
)

// fastTurnBytes returns the turn of a fast consumer that has a backlog in so many partitions.
func fastTurnBytes(recent, partitions int) int {
	stretch := min(max(1, partitions/partitionsPerStretch), maxStretch)
	return recent * stretch / partitions
}

// pace measures how fast a session's polls read the logs.
type pace struct {
	bytes int // halved for each second that passes
	at    time.Time
}

// recent returns roughly the bytes that were read in the last second or two.
func (p *pace) recent(now time.Time) int {
	if elapsed := now.Sub(p.at); elapsed >= time.Second {
		p.bytes >>= elapsed / time.Second
		p.at = now
	}
	return p.bytes
}
