package standby

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"hash/crc32"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A link reads a part of the metadata in one request, and gets little more than what has changed (M15):
//
//  1. The source reads all of the part, or fails. It divides the items into buckets by their names.
//  2. The link names the digests of the buckets that it has, and the source returns the others.
//  3. A response that grows too large ends after a bucket, and the link asks for the rest.
//
// The source remembers nothing, so any of its brokers can respond. A feed of changes would need one log
// for state that belongs to many leaders.

// exportPageBytes ends a page of an export.
const exportPageBytes = 4 << 20

type buckets [manifest.ExportBuckets]manifest.Bucket

func (all *buckets) of(name string) *manifest.Bucket {
	return &all[crc32.ChecksumIEEE([]byte(name))%manifest.ExportBuckets]
}

// Export returns a page of what the caller may see of a part. It fails unless it can read all of that.
func (e *Exporter) Export(ctx context.Context, c core.Caller, r manifest.ExportRequest) (*manifest.Export, error) {
	if r.From < 0 || r.From >= manifest.ExportBuckets {
		return nil, core.Invalid("from %d: must be 0 to %d", r.From, manifest.ExportBuckets-1)
	}
	err := e.checkJoined()
	if err != nil {
		return nil, err
	}
	all := new(buckets)
	page := &manifest.Export{Level: manifest.ExportLevel}
	switch r.Part {
	case manifest.ExportTopics:
		e.addRevisions(c, r, all)
	case manifest.ExportGroups:
		err = e.addGroups(ctx, c, r, all, page)
	case manifest.ExportJobs:
		err = e.addJobs(ctx, c, r, all, page)
	default:
		err = core.Invalid("part %.40q: must be topics, groups or jobs", r.Part)
	}
	err = cmp.Or(err, e.CheckPolicy())
	if err != nil {
		return nil, err
	}
	page.Buckets, page.Next = all.changed(r)
	return page, nil
}

// changed returns a page of the buckets that differ from those in r, and the index after it.
func (all *buckets) changed(r manifest.ExportRequest) (list []manifest.Bucket, next int) {
	size := 0
	for next = r.From; next < len(all) && size < exportPageBytes; next++ {
		b := all[next]
		b.Index = next
		encoded, _ := json.Marshal(b) // definitions always encode
		isEmpty := len(b.Revisions)+len(b.Groups)+len(b.Topics)+len(b.Queues)+len(b.Schedules) == 0
		if !isEmpty {
			b.Digest = digestOf(encoded)
		}
		if b.Digest != r.Have[next] {
			list = append(list, b)
			size += len(encoded)
		}
	}
	return list, next
}

func digestOf(encoded []byte) string {
	sum := sha256.Sum256(encoded)
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// selector returns a filter for the names in a list, or for all names if it is empty.
func selector(names []string) func(string) bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return func(name string) bool { return len(set) == 0 || set[name] }
}

// permittedTopics returns the topics that r selects, and on which the caller has a permission.
func (e *Exporter) permittedTopics(c core.Caller, r manifest.ExportRequest, op core.Operation) []topology.Topic {
	isSelected := selector(r.Topics)
	return slices.DeleteFunc(e.ListTopics(), func(t topology.Topic) bool {
		return !isSelected(t.Name) || !e.Permits(c, op, core.ResourceTopic, t.Name)
	})
}

func (e *Exporter) addRevisions(c core.Caller, r manifest.ExportRequest, all *buckets) {
	defaults := digestOf([]byte(e.Defaults()))
	for _, t := range e.permittedTopics(c, r, core.OpDescribeConfigs) {
		b := all.of(t.Name)
		if b.Revisions == nil {
			b.Revisions = map[string]string{}
		}
		encoded, _ := json.Marshal([]any{t, e.FeatureLevel(), defaults}) // topics always encode
		b.Revisions[t.Name] = digestOf(encoded)
	}
}

// addGroups needs the permissions that describe each group: it omits other groups, and other topics. It
// lists retries only to a caller that may read their records, because their reasons may quote those. It sets
// the Withheld of page for a caller that may describe the cluster.
func (e *Exporter) addGroups(ctx context.Context, c core.Caller, r manifest.ExportRequest, all *buckets, page *manifest.Export) error {
	groups, err := e.Groups.Native(ctx)
	if err != nil {
		return err
	}
	visible := map[string]bool{}
	for _, t := range e.permittedTopics(c, r, core.OpDescribe) {
		visible[t.Name] = true
	}
	isSelected := selector(r.Groups)
	mayCount := e.Permits(c, core.OpDescribe, core.ResourceCluster, "")
	for _, g := range groups {
		if !isSelected(g.Name) {
			continue
		}
		g.Topics = slices.DeleteFunc(g.Topics, func(t manifest.TopicOffsets) bool { return !visible[t.Topic] })
		if !e.Permits(c, core.OpDescribe, core.ResourceGroup, g.Name) {
			if mayCount && len(g.Topics) > 0 {
				page.Withheld++
			}
			continue
		}
		g.Active = false
		for i := range g.Topics {
			t := &g.Topics[i]
			t.Consumed = false
			if t.Retries > 0 && !e.Permits(c, core.OpRead, core.ResourceTopic, t.Topic) {
				t.Pending = nil
			}
		}
		b := all.of(g.Name)
		b.Groups = append(b.Groups, g)
	}
	return nil
}

// addJobs covers a topic only if the caller may read it and describe all of its queues, because a standby
// deletes those that it does not get (M12). It sets the Coverage of page.
func (e *Exporter) addJobs(ctx context.Context, c core.Caller, r manifest.ExportRequest, all *buckets, page *manifest.Export) error {
	err := e.admit(c)
	if err != nil {
		return err
	}
	covered := map[string]uuid.UUID{}
	for _, t := range e.permittedTopics(c, r, core.OpRead) {
		covered[t.Name] = t.ID
	}
	queues, err := e.Queues.Definitions(ctx)
	if err != nil {
		return err
	}
	schedules, err := e.Schedules.Export(ctx)
	if err != nil {
		return err
	}
	for _, q := range queues {
		if !e.Permits(c, core.OpDescribe, core.ResourceGroup, q.Name) {
			for _, topic := range q.Topics {
				delete(covered, topic)
			}
		}
	}

	isCovered := func(topic string) bool { return covered[topic] != uuid.Nil }
	for name, id := range covered {
		b := all.of(name)
		if b.Topics == nil {
			b.Topics = map[string]uuid.UUID{}
		}
		b.Topics[name] = id
	}
	slices.SortFunc(queues, func(a, b manifest.Queue) int { return cmp.Compare(a.Name, b.Name) })
	for _, q := range queues {
		if slices.ContainsFunc(q.Topics, isCovered) {
			b := all.of(q.Name)
			b.Queues = append(b.Queues, q)
			page.Level = max(page.Level, levelOf(&q.Queue))
		}
	}
	slices.SortFunc(schedules, func(a, b core.Schedule) int { return cmp.Compare(a.Name, b.Name) })
	for _, s := range schedules {
		if isCovered(s.Topic) {
			b := all.of(s.Name)
			b.Schedules = append(b.Schedules, s)
		}
	}
	encoded, _ := json.Marshal(covered) // with sorted keys
	page.Coverage = digestOf(encoded)
	return nil
}
