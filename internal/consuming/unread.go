package consuming

import (
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Unread returns what retention asks for the records that groups have not read. It adds a call to calls.
func (s *Service) Unread(calls *call.Set) *offsets.Unread {
	return offsets.NewUnread(s.store, calls, s.cluster.Leaders.Leader)
}

// reportMissedTombstones adds a removed range to the response if a read has passed offsets whose
// tombstones compaction may have removed before the group saw them.
func (c *collector) reportMissedTombstones(cl *claim, t *readProgress) {
	read := topology.OffsetSpan{From: max(cl.from, t.removed.To), To: t.next}
	now := c.dp.cfg.Now().UnixMilli()
	missed, ok := c.dp.store.NoteRead(cl.offsets, cl.partition, c.ses.group.name, read, t.records, now)
	if ok {
		c.recordRemoved(cl, data.OffsetRange{From: missed.From, To: missed.To})
	}
}
