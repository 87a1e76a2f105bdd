package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/report"
)

const statusTimeout = 2 * time.Second

type statusRequest struct {
	History bool `json:"history,omitempty"` // instead of the rest
}

// localStatus is one broker's share of a link.
type localStatus struct {
	Sync       *report.Sync                     `json:"sync,omitempty"`
	Partitions map[uuid.UUID][]report.Partition `json:"partitions,omitempty"` // by topic
	History    history                          `json:"history,omitzero"`
	Counts     map[string]int                   `json:"counts,omitempty"` // of partitions by mirror, no older than Sync
}

// status describes m. The link's lock must be held.
func (m *mirror) status() report.Partition {
	p := report.Partition{Partition: m.index, End: m.end, Skipped: m.skipped, Failed: m.failed, Note: m.schemas.note}
	if m.progress != nil {
		p.Queues = m.progress.Status()
	}
	if !m.contact.IsZero() && !m.missing {
		p.SourceEnd, p.Contact = new(max(m.sourceEnd, m.end)), m.asked.UTC()
	}
	if silence := time.Since(m.contact); m.problem != nil {
		p.Problem = m.problem.Error()
	} else if silence > 10*fetchWait && m.throttled() {
		p.Problem = errThrottled.Error()
	} else if p.SourceEnd != nil && silence > 10*fetchWait {
		// Also between fetches, as under a rate limit: the source may have grown meanwhile.
		p.Problem = fmt.Sprintf("no response from the source for %s", silence.Truncate(time.Second))
	}
	addLasting := func(problem error) { // one that does not stop the mirror
		p.Problem = strings.TrimPrefix(p.Problem+"; "+problem.Error(), "; ")
		p.Failed = true
		p.Continues = !m.failed
	}
	if m.isRecovered {
		addLasting(errRecovered)
	}
	if m.hole != nil {
		addLasting(m.hole)
		p.Note = "records that this cluster has lost; the link's status names their offsets" // a failover prints notes
	}
	return p
}

func (s *Service) localStatus(_ context.Context, r statusRequest, ranges call.Ranges) (map[string]localStatus, error) {
	all := map[string]localStatus{}
	for name, l := range s.links {
		if r.History {
			all[name] = localStatus{History: l.localHistory(ranges)}
			continue
		}
		status := localStatus{Sync: l.syncer.latest.Load(), Partitions: map[uuid.UUID][]report.Partition{}, Counts: map[string]int{}}
		for _, t := range s.topicsOf(name) {
			status.Counts[t.Name] = t.Partitions
		}
		l.mu.Lock()
		for log, m := range l.mirrors {
			if ranges.Contains(m.topic.PartitionToken(m.index)) {
				status.Partitions[log.Topic] = append(status.Partitions[log.Topic], m.status())
			}
		}
		l.mu.Unlock()
		all[name] = status
	}
	return all, nil
}

// Links implements report.Admin. It includes links that have left the file but still have closed topics.
func (s *Service) Links(ctx context.Context, c core.Caller) ([]report.Link, error) {
	if err := s.authorize(c, core.OpDescribe); err != nil {
		return nil, err
	}
	links := map[string]*report.Link{}
	brokers, unread := s.collect(ctx, statusRequest{})
	unsynced := "the metadata has not been copied yet"
	if unread != nil {
		unsynced = fmt.Sprintf("cannot tell whether the metadata has been copied: %v", unread)
	}
	for name, l := range s.links {
		link := &report.Link{Name: name, Servers: l.Servers, Topics: []report.Topic{}}
		link.Sync.Problems = []string{unsynced}
		for _, b := range brokers {
			if sync := b[name].Sync; sync != nil && !sync.Time.Before(link.Sync.Time) {
				link.Sync = *sync
				link.Sync.AddTopicProblems(s.learnMirrors(ctx, b[name].Counts)...)
			}
		}
		links[name] = link
	}
	catalog := s.cfg.Catalog.List()
	for _, t := range catalog {
		name := t.Import.Source
		if !isMirror(&t) || s.links[name] == nil && !t.Import.Closed() {
			continue
		}
		if links[name] == nil {
			_, err := s.link(name)
			links[name] = &report.Link{Name: name, Sync: report.Sync{Problems: []string{err.Error()}}}
		}
		link, topic := links[name], describeTopic(&t, brokers)
		link.Topics = append(link.Topics, topic)
		if i := slices.IndexFunc(topic.Partitions, func(p report.Partition) bool { return p.Note != "" }); i >= 0 {
			link.Sync.Notes = append(slices.Clip(link.Sync.Notes), report.OfTopic(t.Name, "%s", topic.Partitions[i].Note))
		}
	}
	for _, t := range catalog {
		link := links[t.Import.RetiredBy()]
		switch {
		case link == nil:
		case t.Import.IsRetired():
			link.Retired = append(link.Retired, s.describeRetired(&t))
		case t.Import.State == topology.ImportRetiring:
			link.Retired = append(link.Retired, report.Retired{Name: t.Name, FormerName: t.Name, Time: t.Updated})
		}
	}
	list := []report.Link{}
	for _, name := range slices.Sorted(maps.Keys(links)) {
		list = append(list, *links[name])
	}
	return list, nil
}

// collect returns the status of each leader that responds, by link, and an error if one is missing.
func (s *Service) collect(ctx context.Context, r statusRequest) (all []map[string]localStatus, _ error) {
	if len(s.links) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	gathered := s.statusCall.Gather(ctx, call.All, r, 0)
	for _, part := range gathered.Parts {
		all = append(all, part.Value)
	}
	return all, gathered.Err()
}

// learnMirrors fetches the topics and partitions that a sync has added, if this broker missed their broadcast.
func (s *Service) learnMirrors(ctx context.Context, counts map[string]int) (problems []report.TopicProblem) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for name, count := range counts {
		if t, _ := s.cfg.Catalog.Lookup(name); !isMirror(&t) || t.Partitions < count {
			if _, err := s.cfg.Catalog.Current(ctx, name); errors.Is(err, topology.ErrUnavailable) {
				problems = append(problems, report.ProblemOf(name, "this status omits some of its partitions: %v", err))
			}
		}
	}
	return problems
}

func describeTopic(t *topology.Topic, brokers []map[string]localStatus) report.Topic {
	topic := report.Topic{Name: t.Name, State: t.Import.State, Standby: t.Import.IsStandby()}
	if !t.Import.Closed() {
		return topic
	}
	known := map[topology.Partition]report.Partition{}
	for _, b := range brokers {
		for _, p := range b[t.Import.Source].Partitions[t.ID] {
			if old, ok := known[p.Partition]; !ok || cmp.Or(cmp.Compare(p.End, old.End), p.Contact.Compare(old.Contact)) > 0 { // of two leaders, the later
				known[p.Partition] = p
			}
		}
	}
	for i := range topology.Partition(t.Partitions) {
		p, ok := known[i]
		if !ok {
			p = report.Partition{Partition: i, Problem: report.NoLeader}
			if t.Import.Jobs {
				p.Queues = new(report.Progress)
			}
		}
		topic.Partitions = append(topic.Partitions, p)
	}
	return topic
}
