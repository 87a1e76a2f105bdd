package deliveries

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A cursor passes removed and damaged records at once, so no later read finds them again. But the
// response that names them may never reach the client. A loss is therefore delivered like a record:
//
//  1. AddLoss keeps it with its partition.
//  2. NameLosses puts it into each response that reads the partition, unless an open response has it.
//  3. It is forgotten when the client is known to have the last response that named it. A commit proves
//     that. A response without records is never committed, so its writer calls ConfirmLosses.

// loss is a lost range that no client is known to have seen.
type loss struct {
	core.LostRange
	namedTo *Consumer // nil until a response names it
	poll    uint64    // the number of that response
}

// AddLoss records a range that a read under cl has passed.
func (c *Consumer) AddLoss(cl *Claim, r core.LostRange) {
	t := cl.cursor.topic
	list := t.losses[r.Partition]
	for i := range list {
		known := &list[i]
		touches := known.Removed == r.Removed && known.From <= r.To && r.From <= known.To
		switch {
		case touches && known.From <= r.From && r.To <= known.To:
			return
		case touches && !c.hasOpen(known): // merging bounds the list if nothing is ever confirmed
			r.From = min(r.From, known.From)
			r.To = max(r.To, known.To)
			*known = loss{LostRange: r}
			return
		}
	}
	if t.losses == nil {
		t.losses = map[topology.Partition][]loss{}
	}
	t.losses[r.Partition] = append(list, loss{LostRange: r})
}

// NameLosses returns the losses of a claimed partition that r, which is not open yet, must report.
func (c *Consumer) NameLosses(r *Response, cl *Claim) (ranges []core.LostRange) {
	t, p := cl.cursor.topic, cl.cursor.Partition
	list := t.losses[p]
	for i := range list {
		l := &list[i]
		isInResponse := l.namedTo == c && l.poll == r.Number // a long poll reads several times
		if isInResponse || c.hasOpen(l) {
			continue
		}
		l.namedTo = c
		l.poll = r.Number
		ranges = append(ranges, l.LostRange)
	}
	if len(list) > 0 {
		t.host.MarkReady(p) // the next poll must look again, even if there are no records
	}
	return ranges
}

// ConfirmLosses records that the client has the response with a poll id, which need not be open.
func (c *Consumer) ConfirmLosses(pollID string) {
	n := c.NumberOf(pollID)
	c.forgetLosses(n, n)
}

// confirmUpTo records that the client has the open responses up to last.
func (c *Consumer) confirmUpTo(last *Response) {
	for _, r := range c.upTo(last) {
		c.forgetLosses(cmp.Or(r.oldest, r.Number), r.Number)
	}
}

// forgetLosses drops the losses that were last named by the polls from first to last.
func (c *Consumer) forgetLosses(first, last uint64) {
	isConfirmed := func(l loss) bool { return l.namedTo == c && first <= l.poll && l.poll <= last }
	for _, t := range c.topics {
		for p, list := range t.losses {
			t.losses[p] = slices.DeleteFunc(list, isConfirmed)
			if len(t.losses[p]) == 0 {
				delete(t.losses, p)
			}
		}
	}
}

// hasOpen reports whether an open response of c names l.
func (c *Consumer) hasOpen(l *loss) bool {
	return l.namedTo == c && c.FindContaining(c.PollID(l.poll)) != nil
}
