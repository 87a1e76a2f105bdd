package console

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// letterCount is the number of open dead letters of a group or queue. Unlike the totals of the lag monitor
// and the ledger, it falls when a letter is retried or discarded.
type letterCount struct {
	Open      int64
	IsPartial bool // Open is a lower bound
}

// letterCounter counts the open letters for one page, within one deadline.
type letterCounter struct {
	r   *request
	ctx context.Context
}

func newLetterCounter(r *request) (letterCounter, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(r.ctx, listTime)
	return letterCounter{r, ctx}, cancel
}

func (c letterCounter) ofQueue(name, topic string) letterCount {
	return c.count(core.DeadLetterQuery{Queue: name}, topic)
}

func (c letterCounter) ofGroup(name string) letterCount {
	topic, isKnown := c.r.DeadLetterTopic(name)
	if !isKnown {
		return letterCount{IsPartial: true}
	}
	return c.count(core.DeadLetterQuery{Queue: name, IsGroup: true}, topic)
}

// count drops an error, which the page of the letters shows.
func (c letterCounter) count(q core.DeadLetterQuery, topic string) letterCount {
	if topic == "" {
		return letterCount{}
	}
	if !c.r.permits(core.OpRead, core.ResourceTopic, topic) {
		return letterCount{IsPartial: true}
	}
	counts, err := c.r.Broker.DeadLetters.CountDeadLetters(c.ctx, c.r.Caller, q)
	return letterCount{Open: counts.Total, IsPartial: err != nil || counts.Next != ""}
}
