package groups

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
)

// deleteIdle deletes the consumer groups that have no members and have not committed for idle.
func (a commands) deleteIdle(ctx context.Context, client *apiclient.Client, idle time.Duration, dryRun, yes bool) error {
	cutoff := a.Now().Add(-idle)
	groups, _, err := client.Groups(ctx)
	if err != nil {
		return command.Explain(err, "groups")
	}
	var names []string
	t := command.NewTable("NAME", ">LAST COMMIT", ">LAG", "TOPICS")
	for _, g := range groups {
		if g.Members > 0 || g.Queue != nil {
			continue
		}
		last, isIdle, err := lastCommitBefore(ctx, client, g.Name, cutoff)
		if err != nil {
			return fmt.Errorf("no group was deleted: %w", err)
		}
		if isIdle {
			names = append(names, g.Name)
			t.Row(g.Name, a.Ago(last), summaryLag(g), strings.Join(g.Topics, ","))
		}
	}
	if len(names) == 0 {
		fmt.Fprintln(a.Out, "No group has been idle for that long.")
		return nil
	}
	if err := t.Write(a.Out); err != nil || dryRun {
		return err
	}
	question := "Delete " + units.Count(len(names), "group") + " and all committed offsets?"
	if err := a.Confirm(ctx, yes, question); err != nil {
		return err
	}
	var failed error
	for _, name := range names {
		if ctx.Err() != nil {
			return errors.Join(failed, ctx.Err())
		}
		failed = errors.Join(failed, a.deleteIfIdle(ctx, client, name, cutoff))
	}
	return failed
}

// deleteIfIdle checks a group again, because it may have run while the others were checked or deleted.
func (a commands) deleteIfIdle(ctx context.Context, client *apiclient.Client, name string, cutoff time.Time) error {
	_, isIdle, err := lastCommitBefore(ctx, client, name, cutoff)
	if err != nil {
		return err
	}
	if !isIdle {
		a.Notef("Group %s was kept: it is no longer idle.", name)
		return nil
	}
	return a.deleteGroup(ctx, client, name)
}

// lastCommitBefore returns the time of a consumer group's last commit, and whether the group is known
// to have been idle since cutoff. A group without commits is not, nor is one with hidden topics.
func lastCommitBefore(ctx context.Context, client *apiclient.Client, name string, cutoff time.Time) (last time.Time, isIdle bool, _ error) {
	group, _, err := client.Group(ctx, name)
	if apiclient.StatusOf(err) == 404 {
		return time.Time{}, false, nil
	}
	if err != nil {
		return time.Time{}, false, command.Explain(err, "group "+name)
	}
	if group.Incomplete {
		return time.Time{}, false, fmt.Errorf("the description of group %s is incomplete; see 'broker cluster status'", name)
	}
	if len(group.Members) > 0 || group.Queue != nil || group.OmitsTopics {
		return time.Time{}, false, nil
	}
	for _, p := range group.Partitions {
		if p.Updated != nil && p.Updated.After(last) {
			last = *p.Updated
		}
	}
	return last, !last.IsZero() && last.Before(cutoff), nil
}
