package links

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

// A sync copies the topics itself, and leaves jobs, groups and ACLs to parts, so that a slow one starves no
// other (M15):
//
//  1. Each part has a goroutine and timeouts of its own.
//  2. A periodic sync waits briefly for the parts. Of one that takes longer, it reports the previous pass
//     with that pass's time.
//  3. A sync that an operator or a promotion requests waits for a new pass of each part (M10).

const (
	partWait = 2 * time.Second

	// A long list is imported in up to concurrentImports shares, which share their commits.
	concurrentImports = 16
	minImportShare    = 32
)

// part copies one kind of metadata.
type part struct {
	name string // as the subject of a problem
	// describe reads the part at the source, given its topics. apply imports that.
	describe func(*source.Source, context.Context, *source.Description) *source.Description
	apply    func(context.Context, *source.Description, *synced)

	passes background
	latest atomic.Pointer[partResult]
}

// partResult is the immutable outcome of a pass. Its Time is when that began.
type partResult struct {
	synced
	described *source.Description
}

// parts are those of one link.
type parts struct{ jobs, groups, acls *part }

func newParts(y *syncer) parts {
	return parts{
		jobs:   &part{name: "queues and schedules", describe: (*source.Source).DescribeJobs, apply: y.copyJobs, passes: make(background)},
		groups: &part{name: "groups", describe: (*source.Source).DescribeGroups, apply: y.copyGroups, passes: make(background)},
		acls:   &part{name: "ACLs", describe: (*source.Source).DescribeACLs, apply: y.copyACLs, passes: make(background)},
	}
}

func (p *part) pass(ctx context.Context, src *source.Source, topics *source.Description) {
	result := new(partResult)
	result.Time = time.Now().UTC()
	reading, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	result.described = p.describe(src, reading, topics)
	result.Problems = slices.Clone(result.described.Problems)
	result.TopicProblems = result.described.TopicProblems
	result.Notes = slices.Clone(result.described.Notes)

	writing, cancel := context.WithTimeout(ctx, syncTimeout) // what was read in time is still imported
	defer cancel()
	p.apply(writing, result.described, &result.synced)
	p.latest.Store(result)
}

// refresh starts a pass unless the last one is still running, and returns the latest result. If requested
// is set, that is the result of a new pass, or a problem.
func (p *part) refresh(ctx context.Context, src *source.Source, topics *source.Description, requested bool) *partResult {
	if !requested {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, partWait)
		defer cancel()
	}
	finished := p.passes.do(ctx, func(ctx context.Context) { p.pass(ctx, src, topics) })
	latest := p.latest.Load()
	isUsable := finished || !requested
	if latest != nil && isUsable {
		return latest
	}
	unfinished := &partResult{described: new(source.Description)}
	unfinished.Problems = []string{p.name + ": the copy has not finished yet"}
	return unfinished
}

// add includes the result of a part in r.
func (r *synced) add(part *partResult) {
	if !part.Time.IsZero() && part.Time.Before(r.Time) {
		r.Time = part.Time
	}
	r.Problems = append(r.Problems, part.Problems...)
	r.TopicProblems = slices.Concat(r.TopicProblems, part.TopicProblems)
	r.Notes = append(r.Notes, part.Notes...)
}

// addProblems includes the problems of an import in r.
func (r *synced) addProblems(applied manifest.Result) {
	var ofTopics []report.TopicProblem
	for _, p := range applied.Problems {
		if p.Kind == "topic" {
			ofTopics = append(ofTopics, report.ProblemOf(p.Name, "%v", p.Err))
		} else {
			r.Problems = append(r.Problems, p.Error())
		}
	}
	r.AddTopicProblems(ofTopics...)
}

// importInShares calls apply for all items, and joins its results in their order.
func importInShares[T any](items []T, apply func([]T) manifest.Result) manifest.Result {
	size := max(minImportShare, len(items)/concurrentImports+1)
	shares := slices.Collect(slices.Chunk(items, size))
	all := manifest.Result{Short: map[string]string{}}
	for _, r := range mapConcurrently(shares, concurrentImports, apply) {
		all.Problems = append(all.Problems, r.Problems...)
		all.Behind = append(all.Behind, r.Behind...)
		all.Active = append(all.Active, r.Active...)
		maps.Copy(all.Short, r.Short)
	}
	return all
}
