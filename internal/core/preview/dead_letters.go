package preview

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetterTopicChange warns of the open letters that q would no longer list with another dead-letter
// topic, or returns "".
func DeadLetterTopicChange(ctx context.Context, src Source, q topology.Queue, topic string) string {
	if topic == q.DeadLetterTopic || q.DeadLetterTopic == "" {
		return ""
	}
	letters := openLetters(ctx, src, core.DeadLetterQuery{Queue: q.Name})
	if letters == "" {
		return ""
	}
	return fmt.Sprintf("This leaves %s in %s, where the queue no longer looks. "+
		"To reach them afterwards, use 'broker queues dead' with --dead-letter-topic %[2]s.", letters, q.DeadLetterTopic)
}

// openLetters counts letters in words, or returns "" if there are none.
func openLetters(ctx context.Context, src Source, q core.DeadLetterQuery) string {
	counts, err := src.OpenLetters(ctx, q)
	switch {
	case err != nil, counts.Next != "":
		return "an unknown number of open dead letters"
	case counts.Total == 0:
		return ""
	}
	return units.CountThousands(counts.Total, "open dead letter")
}

// lettersIn lists the open letters in a topic, for each queue that writes its letters there, and for the
// group whose default dead-letter topic it is.
func lettersIn(ctx context.Context, src Source, topic string) (items []string) {
	groups, _ := src.Groups(ctx, "") // readersOf reports an incomplete list
	namesake, isDefault := strings.CutPrefix(topic, "dlq.")
	groups = slices.DeleteFunc(groups, func(g topology.GroupSummary) bool {
		isOwner := g.Queue != nil && g.Queue.DeadLetterTopic == topic
		isNamesake := isDefault && g.Name == namesake && g.Kafka == nil
		return !isOwner && !isNamesake
	})
	for i, g := range groups {
		if i == maxNamed {
			return append(items, "any open dead letters of "+units.CountThousands(len(groups)-i, "more queue"))
		}
		letters := openLetters(ctx, src, core.DeadLetterQuery{Queue: g.Name, IsGroup: g.Queue == nil, Topic: topic})
		if letters != "" {
			items = append(items, letters+" of "+nameOf(g))
		}
	}
	return items
}
