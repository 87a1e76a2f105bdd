package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/manifest"
)

// stateBytes is the size of the groups' state at which a request takes no more, and that of a page.
const stateBytes = 1 << 20

// requestOffsets bounds the offsets of a request. Except for a Kafka group, the broker writes each to a
// log of its own, within the request's timeout.
const requestOffsets = 256

// stateSize estimates the encoded size of offsets. It counts each as at least its share of a request.
func stateSize(offsets ...manifest.Offset) (n int) {
	const fixed = 100
	for _, o := range offsets {
		n += stateBytes/requestOffsets + len(o.Ledger) + len(o.Metadata)
		for _, retry := range o.Retries {
			n += fixed + len(retry.Reason)
		}
	}
	return n
}

// split divides items into runs, each of which ends when it has maxItems or exceeds stateBytes.
func split[T any](items []T, maxItems int, size func(T) int) (runs [][]T) {
	for len(items) > 0 {
		n := 0
		for total := 0; n < min(len(items), maxItems) && total <= stateBytes; n++ {
			total += size(items[n])
		}
		runs = append(runs, items[:n])
		items = items[n:]
	}
	return runs
}

// groupParts divides the groups into parts that have either settings, or offsets on one topic. Each of
// the large ones has a single ledger, which must be sent in pages.
func (r *Run) groupParts() (small, large []manifest.Group) {
	topics := map[string]*restoring{}
	for _, t := range r.topics {
		topics[t.Name] = t
	}
	for _, g := range r.Plan.Groups {
		if g.IsConfigured() {
			small = append(small, manifest.Group{Name: g.Name, Kafka: g.Kafka, Settings: g.Settings, KafkaConfig: g.KafkaConfig, Queue: g.Queue})
		}
		partWith := func(offsets ...manifest.Offset) manifest.Group {
			return manifest.Group{Name: g.Name, Kafka: g.Kafka, Queue: g.Queue, Offsets: offsets}
		}
		byTopic := map[string][]manifest.Offset{}
		for _, o := range g.Offsets {
			if topics[o.Topic] == nil { // it is damaged or has failed
				continue
			}
			if g.Kafka { // Kafka's tools subtract the offset from the end, and know nothing of margins
				o.Offset = topics[o.Topic].margins[o.Partition].Skip(o.Offset)
			}
			if len(o.Ledger) > stateBytes {
				large = append(large, partWith(o))
			} else {
				byTopic[o.Topic] = append(byTopic[o.Topic], o)
			}
		}
		for _, offsets := range byTopic {
			for _, run := range split(offsets, len(offsets), func(o manifest.Offset) int { return stateSize(o) }) {
				small = append(small, partWith(run...))
			}
		}
	}
	return small, large
}

// documentOf returns the request for some parts. It names the topics of their offsets.
func (r *Run) documentOf(parts ...manifest.Group) manifest.Document {
	doc := manifest.Document{Groups: parts}
	for _, t := range r.topicsOf(parts...) {
		doc.Topics = append(doc.Topics, t.Topic.Topic)
	}
	return doc
}

// topicsOf returns the topics on which the groups have offsets.
func (r *Run) topicsOf(groups ...manifest.Group) []*restoring {
	topics := map[string]*restoring{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			topics[o.Topic] = r.byName[o.Topic]
		}
	}
	return slices.Collect(maps.Values(topics))
}

// groupsNamed returns the whole groups of the plan that have one of the names.
func (r *Run) groupsNamed(names ...string) (groups []manifest.Group) {
	for _, g := range r.Plan.Groups {
		if slices.Contains(names, g.Name) {
			groups = append(groups, g)
		}
	}
	return groups
}

// applyGroups is step 4. A part that fails keeps its topic closed. If it has the settings, that applies
// to all topics of its group.
func (r *Run) applyGroups(ctx context.Context) error {
	var mu sync.Mutex
	var active []string
	collect := func(applied receiver.Applied, err error) error {
		mu.Lock()
		defer mu.Unlock()
		active = append(active, applied.ActiveGroups...)
		return err
	}
	affected := func(part manifest.Group) []*restoring {
		if part.Offsets == nil {
			return r.topicsOf(r.groupsNamed(part.Name)...)
		}
		return r.topicsOf(part)
	}
	small, large := r.groupParts()
	requests := split(small, requestItems, func(g manifest.Group) int { return stateSize(g.Offsets...) })
	err := eachBatch(ctx, &r.failures, requests, affected, func(ctx context.Context, parts []manifest.Group) error {
		return collect(r.apply(ctx, r.documentOf(parts...)))
	})
	if err != nil {
		return err
	}
	for _, part := range large { // one at a time, because a leader holds all pages in memory
		err := collect(r.applyInPages(ctx, part))
		if err := r.failures.isolate(ctx, err, affected(part)...); err != nil {
			return err
		}
	}
	return r.reportActive(ctx, active)
}

// applyInPages sends a part with one ledger. After an error it starts again, since the leader may have changed.
func (r *Run) applyInPages(ctx context.Context, part manifest.Group) (applied receiver.Applied, _ error) {
	o := part.Offsets[0]
	whole := o.Ledger
	o.Ledger = nil
	err := r.retry(ctx, func() (_ bool, err error) {
		for at := 0; at < len(whole) && err == nil; at += stateBytes {
			o.LedgerPage = &manifest.LedgerPage{At: at, Total: len(whole), Bytes: whole[at:min(len(whole), at+stateBytes)]}
			part.Offsets = []manifest.Offset{o}
			applied, err = r.applyOnce(ctx, r.documentOf(part))
		}
		return false, err
	})
	if err != nil {
		return applied, fmt.Errorf("%s/%d: %w", o.Topic, o.Partition, err)
	}
	return applied, nil
}

// reportActive handles the groups that have members. A full restore keeps their topics closed: once
// those are open, the groups could no longer get their offsets. In a partial one, members are expected to
// be consuming other topics.
func (r *Run) reportActive(ctx context.Context, active []string) error {
	if active == nil {
		return nil
	}
	slices.Sort(active)
	active = slices.Compact(active)
	topics := r.topicsOf(r.groupsNamed(active...)...)
	// The consumers of the topics that an earlier run has opened need not stop for the other topics.
	isResumed := slices.ContainsFunc(r.Plan.Topics, func(t Topic) bool { return t.Action == Restored })
	if isResumed && len(topics) == 0 {
		r.Warn("these groups have members, and keep their current settings: " + strings.Join(active, ", "))
		return nil
	}
	problem := "these groups have members, so their offsets are not restored: " + strings.Join(active, ", ")
	if r.Plan.Partial {
		r.Warn(problem + "; see 'broker groups seek'")
		return nil
	}
	return r.failures.isolate(ctx, errors.New(problem+"\nStop their consumers, or use --skip groups"), topics...)
}
