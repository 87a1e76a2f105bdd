package preview

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetterTopicChange warns of the open letters that q would no longer list with another dead-letter
// topic, or returns "".
func DeadLetterTopicChange(ctx context.Context, src Source, q topology.Queue, topic string) string {
	if topic == q.DeadLetterTopic || q.DeadLetterTopic == "" {
		return ""
	}
	counts, err := src.OpenLetters(ctx, q.Name)
	letters := units.CountThousands(counts.Total, "open dead letter")
	switch {
	case err != nil, counts.Next != "":
		letters = "an unknown number of open dead letters"
	case counts.Total == 0:
		return ""
	}
	return fmt.Sprintf("This leaves %s in %s, where the queue no longer looks. "+
		"To reach them afterwards, use 'broker queues dead' with --dead-letter-topic %[2]s.", letters, q.DeadLetterTopic)
}
