package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/cutover"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

const (
	syncInterval = 5 * time.Second
	syncTimeout  = time.Minute
	// requestedSyncTimeout leaves a promotion some of a client's 15 seconds.
	requestedSyncTimeout = 10 * time.Second
	maxListed            = 200 // problems or notes of one sync
)

var errUndecided = errors.New("nothing is copied yet")

// syncer copies a link's metadata, on the broker that leads the link's name.
type syncer struct {
	*link
	latest atomic.Pointer[report.Sync] // nil on other brokers
	parts  parts

	turn chan struct{} // held during a sync; guards the rest
	// copied is the last sync that reached the source. A failover must still name what that left out.
	copied report.Sync
	// firstEnds stands in for the ImportEnds of topics that were opened without storing them. It has the
	// source's ends when this broker first saw the topic open.
	firstEnds map[string][]topology.Offset
}

// synced is the result of a sync.
type synced struct {
	report.Sync
	// Short names, by topic, a group whose offset was above the end of the mirror.
	Short map[string]string `json:"short,omitempty"`
	// Running names, by topic, a schedule or a push queue that is active at the source, or a group whose
	// offsets are held back (M16) or left alone by default.
	Running map[string]string `json:"running,omitempty"`
	// Unmatched repeats those of Problems that report a pattern without a topic.
	Unmatched []string `json:"unmatched,omitempty"`
}

// obstacle returns why a promotion of topic would lose metadata, which is not copied afterwards (M10).
// Only the problems of other topics do not count: a group that could not be read may have any offsets.
func (r *synced) obstacle(topic string) string {
	unrelated := map[string]bool{}
	for _, p := range r.TopicProblems {
		unrelated[p.Text] = p.Topic != topic
	}
	for _, p := range r.Problems {
		if !unrelated[p] && !slices.Contains(r.Unmatched, p) {
			return p
		}
	}
	if group, ok := r.Short[topic]; ok {
		return fmt.Sprintf("group %s: its offset at the source is above the end of the mirror", group)
	}
	return r.Running[topic]
}

func (y *syncer) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, passes := range []background{y.parts.jobs.passes, y.parts.groups.passes, y.parts.acls.passes, y.copier.passes} {
		running.Go(func() { passes.run(ctx) })
	}
	for next := (time.Time{}); wait.Sleep(ctx, openInterval/5); {
		if !y.s.leadsLink(y.Name) {
			y.latest.Store(nil)
			next = time.Time{}
		} else if time.Now().After(next) {
			result, err := y.sync(ctx, false) // a failure is among its problems
			next = time.Now().Add(syncInterval)
			mayBeStarting := len(result.Problems) > 0 && !errors.Is(err, errUndecided) && len(y.s.topicsOf(y.Name)) == 0
			if mayBeStarting {
				next = time.Now().Add(time.Second) // the cluster or the source may be starting
			} else if errors.Is(err, errUncompared) {
				next = time.Now() // the sync has spent its interval waiting
			}
		}
	}
}

// Sync implements report.Admin.
func (s *Service) Sync(ctx context.Context, c core.Caller, name string) (report.Sync, error) {
	if err := s.authorize(c, core.OpAlter); err != nil {
		return report.Sync{}, err
	}
	result, err := s.sync(ctx, name)
	if err == nil && s.links[name].Jobs {
		result.Problems = slices.Concat(result.Problems, s.requestProgress(ctx, progressRequest{Link: name, Wait: true}))
	}
	return *shortened(result.Sync), err
}

func (s *Service) sync(ctx context.Context, name string) (synced, error) {
	if _, err := s.link(name); err != nil {
		return synced{}, err
	}
	leader, err := s.cfg.Cluster.Leader(token.OfString(name))
	if err != nil {
		return synced{}, err
	}
	return s.syncCall.WithTimeout(requestedSyncTimeout).At(ctx, leader, name)
}

func (s *Service) syncHere(ctx context.Context, name string) (synced, error) {
	l, err := s.link(name)
	if err != nil {
		return synced{}, err
	}
	if !l.ready.Load() {
		return synced{}, fmt.Errorf("%w: the broker is starting", topology.ErrUnavailable)
	}
	return l.syncer.sync(ctx, true)
}

// sync fails if it could not read the source at all. It returns every problem, because a promotion
// must find those of its topics.
func (y *syncer) sync(ctx context.Context, requested bool) (result synced, err error) {
	select {
	case y.turn <- struct{}{}:
		defer func() { <-y.turn }()
	case <-ctx.Done():
		return result, fmt.Errorf("%w: the previous sync is still waiting for the source", topology.ErrUnavailable)
	}
	syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	old := y.latest.Load()
	if old == nil { // another broker may have made later copies
		y.copied = report.Sync{}
	}
	result, err = y.copyMetadata(syncCtx, requested)
	if err != nil {
		result.Sync = y.failedSync(err)
		err = fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
	}
	if old != nil && result.Jobs.IsZero() {
		result.Jobs = old.Jobs
	}
	if ctx.Err() != nil { // the result says nothing about the source
		return result, err
	}
	if err == nil {
		y.copied = result.Sync
	}
	if y.latest.Store(shortened(result.Sync)); len(result.Problems) > 0 && (old == nil || len(old.Problems) == 0) {
		y.log.Warn().Strs("problems", shorten(result.Problems)).Msg("link has problems")
	}
	return result, err
}

// failedSync returns the last copy with all that it left out, after a later one has failed.
func (y *syncer) failedSync(failure error) report.Sync {
	last := y.copied
	last.Groups = nil // they may have moved since
	last.Problems = append([]string{failure.Error()}, last.Problems...)
	if schemas := y.copier.latest.Load(); schemas != nil { // their copy may have ended after the last sync
		for _, problem := range schemas.problems {
			if !slices.Contains(last.Problems, problem) {
				last.Problems = append(last.Problems, problem)
			}
		}
	}
	return last
}

// shortened returns a copy of r for display.
func shortened(r report.Sync) *report.Sync {
	r.Problems, r.Notes = shorten(r.Problems), shorten(r.Notes)
	r.TopicProblems = r.TopicProblems[:min(len(r.TopicProblems), maxListed)]
	return &r
}

func shorten(list []string) []string {
	if len(list) > maxListed {
		return append(list[:maxListed:maxListed], fmt.Sprintf("and %d more", len(list)-maxListed))
	}
	return list
}

func (y *syncer) copyMetadata(ctx context.Context, requested bool) (result synced, _ error) {
	cfg := &y.s.cfg
	began := time.Now().UTC()
	d, err := y.src.DescribeTopics(ctx)
	if err != nil {
		return result, err
	}
	if d.ClusterID == source.KafkaClusterID(cfg.ClusterID()) {
		return result, errors.New("the source is this cluster itself")
	}
	// A link with mirrors goes on without jobs. A new one waits: records that it mirrored meanwhile would
	// lack the append times and hidden headers that queues need (M12).
	if d.OmitsJobs && len(y.s.topicsOf(y.Name)) == 0 {
		return result, fmt.Errorf("%w: %s", errUndecided, source.JobsChoice)
	}
	deletionProblems, err := y.followDeletions(ctx, d)
	if err != nil {
		return result, err
	}
	result.Sync = report.Sync{Time: began, Problems: slices.Clone(d.Problems), TopicProblems: d.TopicProblems, Notes: slices.Clone(d.Notes)}
	result.Unmatched = d.Unmatched
	result.AddTopicProblems(deletionProblems...)
	y.copyTopics(ctx, d, &result)
	y.copyParts(ctx, d, requested, &result)
	return result, nil
}

// copyTopics creates or updates the mirrors of the topics in d.
func (y *syncer) copyTopics(ctx context.Context, d *source.Description, result *synced) {
	result.AddTopicProblems(y.amendImports(ctx, d)...)
	if !d.IsSupportedSkein() {
		y.keepRetainUnsettled(d.Topics)
	}
	result.addProblems(importInShares(d.Topics, func(topics []manifest.Topic) manifest.Result {
		return manifest.Apply(ctx, y.s.cfg.Catalog, y.Name, topology.ImportFollowing, &manifest.Document{Topics: topics})
	}))
	y.rescan.notify()
}

// copyParts copies all that depends on the topics in d, concurrently. They must not change any more.
func (y *syncer) copyParts(ctx context.Context, d *source.Description, requested bool, result *synced) {
	var jobs, groups, acls *partResult
	var schemas *schemaPass
	var running sync.WaitGroup
	running.Go(func() { jobs = y.parts.jobs.refresh(ctx, y.src, d, requested) })
	running.Go(func() { groups = y.parts.groups.refresh(ctx, y.src, d, requested) })
	running.Go(func() { acls = y.parts.acls.refresh(ctx, y.src, d, requested) })
	running.Go(func() { schemas = y.copier.refresh(ctx, requested) })
	ofTopics := slices.Concat(y.copyMargins(ctx, d.Topics), y.stragglers(ctx, d.Topics))
	running.Wait()

	result.add(jobs)
	result.Jobs = jobs.Jobs
	result.Running = map[string]string{}
	maps.Copy(result.Running, groups.Running)
	maps.Copy(result.Running, jobs.Running)
	result.Notes = append(result.Notes, y.src.UncopiedQueues(groups.described, jobs.described)...)

	result.add(groups)
	result.Groups = groups.Groups
	result.Behind = groups.Behind
	result.Ahead = groups.Ahead
	result.Active = groups.Active
	result.Short = groups.Short

	result.add(acls)
	result.Schemas = schemas.copied
	result.Notes = append(result.Notes, schemas.notes...)
	result.Problems = append(result.Problems, schemas.problems...)
	result.AddTopicProblems(ofTopics...)
}

// copyACLs adds the source's ACLs while the link has a mirror, except those that were removed here.
func (y *syncer) copyACLs(ctx context.Context, d *source.Description, result *synced) {
	cfg := &y.s.cfg
	if n := len(d.Accounts.ACLs); n > 0 && cfg.Authorize == nil {
		result.Notes = append(result.Notes, fmt.Sprintf("%d ACLs are not copied, because authentication is off in this cluster", n))
	}
	if cfg.Authorize == nil || !y.isFollowing(ctx) {
		return
	}
	result.Notes = append(result.Notes, `users, tokens and quotas; "broker link check" shows whom this cluster would lock out`)
	accounts := manifest.Accounts{ACLs: slices.DeleteFunc(d.Accounts.ACLs, y.opensOtherTopic)}
	result.addProblems(manifest.Apply(ctx, cfg.Catalog, y.Name, topology.ImportFollowing, &manifest.Document{Accounts: accounts}))
	removed, err := cfg.RemovedACLs(accounts.ACLs)
	if err != nil {
		result.Problems = append(result.Problems, fmt.Sprintf("accounts: %v", err))
	}
	for _, acl := range removed {
		result.Notes = append(result.Notes, fmt.Sprintf(`the ACL that allows %s to %s %s %q, because it was removed here; "broker acls add" restores it`,
			acl.Principal, acl.Operation, acl.Resource, acl.Name))
	}
}

// copyMargins includes the topics that are open, which may have reached a margin since the last sync.
func (y *syncer) copyMargins(ctx context.Context, atSource []manifest.Topic) (problems []report.TopicProblem) {
	for _, want := range atSource {
		if t, _ := y.s.cfg.Catalog.Lookup(want.Name); t.Import.Source == y.Name && want.Margins != nil {
			if err := y.s.cfg.Margins.Copy(ctx, t, *want.Margins); err != nil {
				problems = append(problems, report.ProblemOf(t.Name, "copy its margins: %v", err))
			}
		}
	}
	return problems
}

// amendImports records the topic IDs that the source has gained, its producer scopes, and whether the
// topics are standbys. Unless a topic was recreated, it gives d the ID that is known here, which
// manifest.Apply compares.
func (y *syncer) amendImports(ctx context.Context, d *source.Description) (problems []report.TopicProblem) {
	for i := range d.Topics {
		want := &d.Topics[i]
		want.Jobs = y.Jobs && d.IsSupportedSkein()
		t, _ := y.s.cfg.Catalog.Lookup(want.Name)
		if t.Import.Source != y.Name || source.Recreated(t.Import.SourceID, want.ID) {
			continue
		}
		amended := t.Import
		amended.Jobs = amended.Jobs || want.Jobs
		amended.SourceCluster = cmp.Or(amended.SourceCluster, want.Cluster)
		amended.SourceID, amended.ProducerScopes = cmp.Or(t.Import.SourceID, want.ID), d.ProducerScopes[t.Name]
		if want.ID = t.Import.SourceID; amended == t.Import || t.Import.State != topology.ImportFollowing {
			continue
		}
		if _, err := y.s.cfg.Catalog.AmendImport(ctx, &t, amended); err != nil {
			problems = append(problems, report.ProblemOf(t.Name, "%v", err))
		} else {
			want.ID = amended.SourceID
		}
	}
	return problems
}

// keepRetainUnsettled lets mirrors keep their own value of that setting, which their source does not have.
func (y *syncer) keepRetainUnsettled(topics []manifest.Topic) {
	for i := range topics {
		mirror, _ := y.s.cfg.Catalog.Lookup(topics[i].Name)
		topics[i].Config.RetainUnsettled = mirror.Config.RetainUnsettled
	}
}

// opensOtherTopic reports whether an ACL of the source grants access to a topic here that merely has
// the name of one there.
func (l *link) opensOtherTopic(acl core.ACL) bool {
	t, exists := l.s.cfg.Catalog.Lookup(acl.Name)
	return acl.Resource == core.ResourceTopic && !acl.Deny && !acl.Prefix && exists && t.Import.Source != l.Name
}

// stragglers reports the topics that are open here, and have more at the source than was mirrored (M10).
func (y *syncer) stragglers(ctx context.Context, atSource []manifest.Topic) (problems []report.TopicProblem) {
	var names []string
	for _, want := range atSource {
		if t, _ := y.s.cfg.Catalog.Lookup(want.Name); t.Import.Source == y.Name && t.Import.State == topology.ImportDone && !source.Recreated(t.Import.SourceID, want.ID) {
			if names = append(names, t.Name); want.Partitions > t.Partitions {
				problems = append(problems, report.ProblemOf(t.Name, "the source has %d partitions, and only %d were mirrored before the topic was opened here", want.Partitions, t.Partitions))
			}
		}
	}
	first := y.firstEnds
	if y.firstEnds = map[string][]topology.Offset{}; len(names) == 0 {
		return nil
	}
	listed, err := y.src.Admin.ListEndOffsets(ctx, names...)
	for _, name := range names {
		t, _ := y.s.cfg.Catalog.Lookup(name)
		ends, unread := make([]topology.Offset, len(listed[name])), error(nil)
		for p := range ends {
			ends[p], unread = topology.Offset(listed[name][int32(p)].Offset), cmp.Or(unread, listed[name][int32(p)].Err)
		}
		if y.firstEnds[name] = first[name]; err != nil || unread != nil || len(ends) == 0 {
			problems = append(problems, report.ProblemOf(name, "cannot tell whether a producer still writes to the source: %v", cmp.Or(err, unread, topology.ErrUnknownTopic)))
			continue
		} else if first[name] == nil {
			y.firstEnds[name] = ends
		}
		mirrored, left, where := *cmp.Or(t.ImportEnds, new(y.firstEnds[name])), topology.Offset(0), ""
		for p, end := range ends {
			var from topology.Offset // of a partition that the source has added
			if p < len(mirrored) {
				from = mirrored[p]
			}
			if end > from {
				left, where = left+end-from, cmp.Or(where, fmt.Sprintf("offset %d of partition %d", from, p))
			}
		}
		if left > 0 {
			problems = append(problems, report.ProblemOf(name, "the source has %d offsets that were not mirrored, such as %s; check whether a producer still writes there", left, where))
		}
	}
	return problems
}

// abandonAfter is how long a topic may be draining before its promotion counts as abandoned.
const abandonAfter = 2 * cutover.Timeout

// resumeAbandoned lets topics follow again whose promotion has lost its coordinator. seen holds when
// each draining topic was first noticed.
func (y *syncer) resumeAbandoned(ctx context.Context, topics []topology.Topic, seen map[draining]time.Time) map[draining]time.Time {
	now := map[draining]time.Time{}
	for _, t := range topics {
		if t.Import.State != topology.ImportDraining {
			continue
		}
		key := draining{t.Name, t.Import.Epoch}
		if now[key] = seen[key]; now[key].IsZero() {
			now[key] = time.Now()
		} else if time.Since(now[key]) > abandonAfter && y.s.leadsLink(y.Name) {
			_, _ = y.s.cfg.Catalog.MoveImport(ctx, &t, topology.ImportFollowing) // the next scan tries again
		}
	}
	return now
}

type draining struct {
	topic string
	epoch int
}
