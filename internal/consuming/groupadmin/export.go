package groupadmin

import (
	"cmp"
	"context"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// ExportOffsets yields the committed offsets and retries on the partitions that this broker leads,
// without their topic's name. It fails instead of leaving any out.
func (ad *Admin) ExportOffsets(ctx context.Context, yield func(group string, topic uuid.UUID, o manifest.Offset)) error {
	return ad.cfg.Store.Export(ctx, func(group string, log topology.LogID, e offsets.Entry, retries []*offsets.Retry) {
		o := manifest.Offset{Partition: log.Partition, Offset: e.Offset}
		for _, r := range retries {
			o.Retries = append(o.Retries, exportRetry(r))
		}
		yield(group, log.Topic, o)
	})
}

func exportRetry(r *offsets.Retry) manifest.Retry {
	return manifest.Retry{Offset: r.Offset, Deliveries: r.Deliveries, Due: r.Due, FailedAt: r.FailedAt, Done: r.Done, Reason: r.Reason}
}

// ExportSettings returns the changed settings of the groups whose names this broker leads.
func (ad *Admin) ExportSettings() ([]manifest.Group, error) { return ad.cfg.State.Settings.Export() }

// DeadLetterTopic returns a group's setting from this broker's cache, without calling a peer.
func (ad *Admin) DeadLetterTopic(group string) (_ string, known bool) {
	settings, known := ad.cfg.State.Settings.Get(group)
	return settings.DeadLetterTopic, known
}

// DeadLetterTopics returns those of the groups that have state in the logs which this broker leads.
func (ad *Admin) DeadLetterTopics() (topics []string) {
	for group := range ad.cfg.Store.Usage() {
		topic, known := ad.DeadLetterTopic(group)
		if known {
			topics = append(topics, topic)
		}
	}
	return topics
}

// ScanNative yields each committed offset with its pending retries in some ranges that this broker
// serves, for a link. It fails instead of leaving any out.
func (ad *Admin) ScanNative(ctx context.Context, ranges call.Ranges, yield func(manifest.GroupOffsets)) error {
	var unread error
	err := ad.cfg.Store.Scan(ctx, "", ranges.Contains, func(part []offsets.GroupOffset) {
		for _, o := range part {
			pending, err := ad.pendingRetries(o)
			unread = cmp.Or(unread, err)
			topic := manifest.TopicOffsets{
				Topic: o.Topic.Name, Offsets: [][2]int64{{int64(o.Partition), int64(o.Offset)}},
				Retries: len(pending), Pending: pending, Consumed: !o.IsImported(),
			}
			yield(manifest.GroupOffsets{Name: o.Group, Topics: []manifest.TopicOffsets{topic}})
		}
	})
	return cmp.Or(err, unread)
}

// pendingRetries reads them after o, and so includes every unsettled record that its offset has passed.
func (ad *Admin) pendingRetries(o offsets.GroupOffset) (pending []manifest.PendingRetry, _ error) {
	if o.Retries == 0 {
		return nil, nil
	}
	tp := ad.cfg.Store.Topic(*o.Topic)
	_, err := ad.cfg.Store.Load(tp, o.Partition)
	if err != nil {
		return nil, err
	}
	l := tp.Lookup(o.Partition)
	if l == nil {
		return nil, topology.ErrNotLeader
	}
	for _, r := range l.AllRetries(o.Group) {
		if !r.Done {
			pending = append(pending, manifest.PendingRetry{Partition: o.Partition, Retry: exportRetry(r)})
		}
	}
	return pending, nil
}

// Subscribed returns the groups that have members, with their topics.
func (ad *Admin) Subscribed() []topology.GroupSummary { return ad.cfg.Members.Summaries() }

// CachedSettings is GroupSettings, but calls a peer only while this broker has yet to receive them.
func (ad *Admin) CachedSettings(ctx context.Context, group string) (topology.GroupSettings, error) {
	settings, known := ad.cfg.State.Settings.Get(group)
	if known {
		return settings, nil
	}
	return ad.GroupSettings(ctx, group)
}

// Touch records that a group is in use, so that it does not expire.
func (ad *Admin) Touch(group string) { ad.cfg.State.Idle.Touch(group) }
