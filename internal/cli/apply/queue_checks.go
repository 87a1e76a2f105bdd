package apply

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/cli/topics"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkAgainstPlan applies the broker's rules for a queue's topics (Q16) to the earlier steps of the plan,
// which a dry run cannot see. It records q as a reader of the added topics.
func (p *planner) checkAgainstPlan(q queue, current topology.Queue, wanted topology.QueueSettings, added []string, isNew bool) error {
	for _, name := range added {
		if p.willCompact(name) {
			return fmt.Errorf("topic %s would be compacted, which deletes a job when a later one has its key; "+
				"give the queue a topic whose cleanupPolicy is delete", name)
		}
		other, isRead := p.readers[name]
		if isRead && !q.choosesStart(current, wanted) {
			return fmt.Errorf(`it needs a new value of from, because queue %s also reads topic %s; `+
				`"earliest" runs all retained jobs, and the current time only later ones`, other, name)
		}
		p.readers[name] = q.Name
	}

	letters := wanted.DeadLetterTopic
	isChosen := isNew || letters != current.DeadLetterTopic
	switch {
	case slices.Contains(added, letters):
		return fmt.Errorf("the queue would read its dead-letter topic %s; choose another", letters)
	case isChosen && p.willCompact(letters):
		return fmt.Errorf("dead-letter topic %s would be compacted, which deletes a letter when a later one has its key; choose another", letters)
	}
	return nil
}

func (p *planner) willCompact(topic string) bool {
	return slices.ContainsFunc(p.topicChanges, func(c topics.Change) bool { return c.Name == topic && c.Compacts() })
}

// choosesStart reports whether q decides where the queue starts in a new topic. A value of from that the
// queue has already was chosen for its earlier topics.
func (q queue) choosesStart(current topology.Queue, wanted topology.QueueSettings) bool {
	skipsRecords := wanted.From != topology.SeekEarliest
	if len(current.Topics) == 0 && skipsRecords {
		return true
	}
	isRepeated := skipsRecords && wanted.From == current.From
	return q.settings["from"] != nil && !isRepeated
}
