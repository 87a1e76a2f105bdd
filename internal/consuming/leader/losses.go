package leader

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxRemovedBytes bounds the header that lists a response's removed ranges.
const maxRemovedBytes = 600

// addLosses records what a read has passed: records that retention has deleted, damaged records, and
// offsets whose tombstones compaction may have removed before the group saw them. The caller holds the
// group's lock.
func (c *collector) addLosses(cl *claim, t *readProgress) {
	add := func(from, to topology.Offset, isRemoved bool) {
		lost := core.LostRange{Topic: cl.topic.Name, Partition: cl.partition, From: from, To: to, Removed: isRemoved}
		c.ses.Deliveries.AddLoss(&cl.Claim, lost)
	}
	if t.removed.From < t.removed.To {
		add(t.removed.From, t.removed.To, true)
	}
	for _, r := range t.damaged {
		add(r.From, r.To, false)
		c.dp.cfg.Reads.LogDamage(c.ses.Group.Name, cl.topic.Name, cl.partition, r)
	}
	read := topology.OffsetSpan{From: max(cl.From, t.removed.To), To: t.Next}
	now := c.dp.cfg.Now().UnixMilli()
	missed, ok := c.dp.cfg.Store.NoteRead(cl.offsets, cl.partition, c.ses.Group.Name, read, t.Records, now)
	if ok {
		add(missed.From, missed.To, true)
	}
}

// nameLosses adds a partition's unreported losses to the response. Once the response can name no more,
// it ends, and the other partitions are left to the next poll. The caller holds the group's lock.
func (c *collector) nameLosses(cl *claim) {
	for _, lost := range c.ses.Deliveries.NameLosses(&c.response.Response, &cl.Claim) {
		c.damaged = append(c.damaged, lost)
		if lost.Removed {
			c.removedBytes += len(lost.String())
		}
	}
	if c.removedBytes >= maxRemovedBytes {
		c.full = true
	}
}

// ConfirmLosses records that the client was sent the lost ranges of the response with a poll id.
func (ses *LocalSession) ConfirmLosses(id string) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.Deliveries.ConfirmLosses(id)
}
