package preview

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetterTopicChange warns of the open letters that q would no longer list with another dead-letter
// topic, or returns "". It rejects a topic that q reads, because no letter is ever written there.
func DeadLetterTopicChange(ctx context.Context, src Source, q topology.Queue, topic string) (warning string, _ error) {
	switch {
	case topic == q.DeadLetterTopic:
		return "", nil
	case slices.Contains(q.Topics, topic):
		return "", core.Invalid("dead-letter topic %q: the queue reads that topic; choose another", topic)
	case q.DeadLetterTopic == "":
		return "", nil
	}
	counts, err := src.OpenLetters(ctx, q.Name)
	letters := units.CountThousands(counts.Total, "open dead letter")
	switch {
	case err != nil, counts.Next != "":
		letters = "an unknown number of open dead letters"
	case counts.Total == 0:
		return "", nil
	}
	return fmt.Sprintf("This leaves %s in %s, where the queue no longer looks. "+
		"To reach them afterwards, use 'broker queues dead' with --dead-letter-topic %[2]s.", letters, q.DeadLetterTopic), nil
}
