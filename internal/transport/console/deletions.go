package console

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A deletion needs less of the cluster than a description. Its review therefore waits only for
// checkTimeout, and then says what it could not count.

func deleteTopic(r *request) (string, error) {
	name := r.Get("topic")
	if err := r.authorize(core.OpDelete, core.ResourceTopic, name); err != nil {
		return "", err
	}
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, name)
	if err == nil {
		err = reviewTopicDeletion(r, t)
	}
	if err == nil {
		err = r.Broker.TopicAdmin.DeleteTopic(r.ctx, r.Caller, name)
	}
	return r.finishDeletion(err, "/ui/topics", "Topic "+name)
}

func reviewTopicDeletion(r *request, t topology.Topic) error {
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	items, records, err := preview.TopicDeletion(ctx, previewSource{r}, t.Name)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	if err != nil {
		items = []string{"its records, which could not be counted"}
	}
	effect := fmt.Sprintf("This deletes %s with all committed offsets, and cannot be undone. It removes:\n• %s", t.Name, strings.Join(items, "\n• "))
	if r.Scope() != "" {
		effect += "\n\nGroups and queues that you may not describe are not listed."
	}
	identity := []any{t.ID, len(items)} // a new reader or schedule adds an item
	return r.review(&confirmation{Action: "Delete topic", Effect: effect, Identity: identity, Loss: records})
}

func deleteQueue(r *request) (string, error) {
	name := r.Group()
	if err := r.authorize(core.OpDelete, core.ResourceGroup, name); err != nil {
		return "", err
	}
	q, err := r.Broker.Queues.FindQueue(r.ctx, r.Caller, name)
	if err == nil {
		g, _ := describeForDeletion(r)
		g.Queue = &q.QueueSettings
		effect := fmt.Sprintf("This deletes the settings and all progress of %s, which has %s. The next queue of its topics "+
			"either runs every retained job, including the finished ones, or skips them all.\n\nTo drop a backlog, purge the queue instead.", name, preview.Unfinished(g, ""))
		loss, _ := preview.CountUnfinished(g, "")
		err = r.review(&confirmation{Action: "Delete queue", Effect: effect, Identity: q.ID, Loss: loss})
	}
	if err == nil {
		err = r.Broker.Queues.DeleteQueue(r.ctx, r.Caller, name)
	}
	return r.finishDeletion(err, "/ui/queues", "Queue "+name)
}

func deleteGroup(r *request) (string, error) {
	name := r.Group()
	if err := r.authorize(core.OpDelete, core.ResourceGroup, name); err != nil {
		return "", err
	}
	g, err := describeForDeletion(r)
	if g.Queue != nil {
		return deleteQueue(r)
	}
	if !errors.Is(err, topology.ErrUnknownGroup) {
		effect := fmt.Sprintf("This deletes the committed offsets, retries and settings of %s, which has %s. It cannot be undone.", name, preview.Unfinished(g, ""))
		loss, _ := preview.CountUnfinished(g, "")
		if err := r.review(&confirmation{Action: "Delete group", Effect: effect, Identity: groupIdentity(g), Loss: loss}); err != nil {
			return "", err
		}
		err = r.Broker.GroupAdmin.DeleteGroup(r.ctx, r.Caller, name)
	}
	return r.finishDeletion(err, "/ui/groups", "Group "+name)
}

// describeForDeletion returns an incomplete description with an error.
func describeForDeletion(r *request) (topology.GroupDetail, error) {
	ctx, cancel := context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	g, err := r.Broker.GroupAdmin.DescribeGroup(ctx, r.Caller, r.Group())
	g.Incomplete = g.Incomplete || err != nil
	return g, err
}

// groupIdentity stands in for the id that a consumer group lacks. It holds the group's commits with their
// times, unless live members keep changing them.
func groupIdentity(g topology.GroupDetail) (commits []any) {
	if len(g.Members) > 0 {
		return nil
	}
	for _, p := range g.Partitions {
		commits = append(commits, p.Topic, p.Partition, p.Committed, p.Updated)
	}
	return commits
}
