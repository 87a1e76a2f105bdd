package links

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
)

const (
	sweepInterval = 10 * time.Second // between scans of the catalog for retiring and expired topics
	retireTimeout = 4 * time.Second  // of one attempt to finish retirements; the next one continues
)

// retirement is one attempt at steps 4 and 5 of deletions.go. Several brokers may make one at once.
//
// A late attempt must not remove the queues and schedules of the name's next topic. As in package
// standby, it reads them, then confirms that the topic is still retiring, and then writes by
// compare-and-swap.
type retirement struct {
	cfg    *Config
	topics map[string]topology.Topic // those that are retiring; immutable

	mu       sync.Mutex
	failures map[string]error // by topic
}

// finishRetirements retires the link's topics that are retiring, and returns those that remain.
func (s *Service) finishRetirements(ctx context.Context, link string) (remaining []report.Outcome) {
	r := &retirement{cfg: &s.cfg, topics: map[string]topology.Topic{}, failures: map[string]error{}}
	var names []string
	for _, t := range s.cfg.Catalog.List() {
		if t.Import.Source == link && t.Import.State == topology.ImportRetiring {
			r.topics[t.Name] = t
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, retireTimeout)
	defer cancel()
	r.run(ctx, names)
	for _, t := range s.retiredTopicsOf(link) {
		if r.topics[t.Import.FormerName].ID == t.ID { // its unfinished jobs expire too, so the operator needs the time
			s.cfg.Logger.Warn().Str("link", link).Any("retired", s.describeRetired(&t)).Msg("the source has deleted a topic")
		}
	}
	for _, name := range names {
		now, _ := s.cfg.Catalog.Lookup(name)
		err := r.failures[name]
		if err != nil && now.ID == r.topics[name].ID { // otherwise another attempt has succeeded
			problem := fmt.Sprintf("the source has deleted it, and its mirror is not set aside yet: %v", err)
			remaining = append(remaining, report.Outcome{Topic: name, Problem: problem})
		}
	}
	return remaining
}

func (r *retirement) run(ctx context.Context, names []string) {
	queues, queuesErr := r.cfg.Jobs.Queues.Definitions(ctx)
	schedules, schedulesErr := r.cfg.Jobs.Schedules.Export(ctx)
	if err := errors.Join(queuesErr, schedulesErr); err != nil {
		r.fail(err, names...)
		return
	}
	concurrently(names, func(name string) {
		t := r.topics[name]
		_, err := r.cfg.Catalog.MoveImport(ctx, &t, topology.ImportRetiring)
		r.fail(err, name)
	})
	r.removeSchedules(ctx, schedules)
	concurrently(queues, func(q manifest.Queue) { r.fail(r.detachQueue(ctx, q), q.Topics...) })
	concurrently(names, func(name string) {
		if r.isProceeding(name) {
			t := r.topics[name]
			_, err := r.cfg.Catalog.Retire(ctx, &t)
			r.fail(err, name)
		}
	})
}

// fail ends the attempt for some topics, unless err is nil.
func (r *retirement) fail(err error, topics ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range topics {
		if r.failures[name] == nil {
			r.failures[name] = err
		}
	}
}

// isProceeding reports whether a topic is retiring, and all its steps so far have succeeded.
func (r *retirement) isProceeding(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, isRetiring := r.topics[topic]
	return isRetiring && r.failures[topic] == nil
}

func (r *retirement) removeSchedules(ctx context.Context, all []core.Schedule) {
	old := map[string]*core.Schedule{}
	deletions := map[string]*core.Schedule{}
	var topics []string
	for _, s := range all {
		if r.isProceeding(s.Topic) {
			old[s.Name] = &s
			deletions[s.Name] = nil
			topics = append(topics, s.Topic)
		}
	}
	r.fail(r.cfg.Jobs.Schedules.Replace(ctx, old, deletions), topics...)
}

// detachQueue removes the retiring topics from q, and deletes q if it has no other topic here.
func (r *retirement) detachQueue(ctx context.Context, q manifest.Queue) error {
	if !slices.ContainsFunc(q.Topics, r.isProceeding) {
		return nil
	}
	q.Topics = slices.DeleteFunc(slices.Clone(q.Topics), r.isProceeding)
	for _, name := range q.Topics {
		_, err := r.cfg.Catalog.Current(ctx, name)
		if err == nil {
			return r.cfg.Jobs.Queues.Replace(ctx, q.Name, q.Revision, &q)
		}
		if !errors.Is(err, topology.ErrUnknownTopic) {
			return err
		}
	}
	return r.cfg.Jobs.Queues.Replace(ctx, q.Name, q.Revision, nil)
}

// CheckAutoCreate keeps the former name of a retired topic free for the source's next topic. A Kafka
// consumer that reads the standby would otherwise create it at once, and the link could not mirror it.
// The name is released when one of the link's topics opens, because clients then write here, or by
// releaseNames.
func (s *Service) CheckAutoCreate(name string) error {
	for _, l := range s.links {
		if l.Jobs && l.Topics.Match(name) && l.reserves(name) {
			return fmt.Errorf("%w: %q was deleted at the source of link %s; create it there, because a topic of this name here would keep it from being mirrored",
				topology.ErrUnknownTopic, name, l.Name)
		}
	}
	return nil
}

// reserves reports whether the link has retired a topic of this name, and has neither released the name
// nor opened a topic.
func (l *link) reserves(name string) bool {
	hasRetired := false
	for _, t := range l.s.cfg.Catalog.List() {
		if t.Import.Source == l.Name && t.Import.State == topology.ImportDone {
			return false
		}
		isReleased := t.Import.SourceCluster == ""
		if t.Import.FormerName == name && t.Import.RetiredBy() == l.Name && !isReleased {
			hasRetired = true
		}
	}
	return hasRetired
}

// retiredTopicsOf returns the topics that a link has retired.
func (s *Service) retiredTopicsOf(link string) []topology.Topic {
	return slices.DeleteFunc(s.cfg.Catalog.List(), func(t topology.Topic) bool {
		return !t.Import.IsRetired() || t.Import.RetiredBy() != link
	})
}

// releaseNames is the failover of a link that has only retired topics, so that no open topic can record
// it. It clears their SourceCluster, which every topic has when it is retired (M14). It returns the
// failures, and can be repeated.
func (s *Service) releaseNames(ctx context.Context, retired []topology.Topic) []report.Outcome {
	ctx, cancel := context.WithTimeout(ctx, retireTimeout)
	defer cancel()
	var mu sync.Mutex
	failures := []report.Outcome{}
	concurrently(retired, func(t topology.Topic) {
		if t.Import.SourceCluster == "" {
			return
		}
		released := t.Import
		released.SourceCluster = ""
		_, err := s.cfg.Catalog.AmendImport(ctx, &t, released)
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			failures = append(failures, report.Outcome{Topic: t.Import.FormerName, Problem: fmt.Sprintf("release its name: %v", err)})
		}
	})
	return failures
}

// sweep finishes interrupted retirements and deletes expired topics until ctx ends. It needs neither
// the source nor the links file.
func (s *Service) sweep(ctx context.Context) {
	for wait.Sleep(ctx, sweepInterval) {
		interrupted := map[string]bool{} // by link
		var expired []topology.Topic
		topics := s.cfg.Catalog.List()
		s.skips.keepUnfinished(topics)
		for _, t := range topics {
			if t.Import.State == topology.ImportRetiring && s.leadsLink(t.Import.Source) {
				interrupted[t.Import.Source] = true
			}
			if s.isExpired(&t) && s.leadsLink(t.Import.RetiredBy()) {
				expired = append(expired, t)
			}
		}
		for link := range interrupted {
			s.finishRetirements(ctx, link) // the status shows what remains
		}
		concurrently(expired, func(t topology.Topic) {
			if err := s.deleteExpired(ctx, &t); err != nil && ctx.Err() == nil {
				s.cfg.Logger.Warn().Err(err).Str("topic", t.Name).Msg("failed to delete a retired topic; will retry")
			}
		})
	}
}

func (s *Service) leadsLink(name string) bool {
	_, err := s.cfg.Cluster.Lead(token.OfString(name))
	return err == nil
}

// isExpired reports whether t is retired, and its retention has ended.
func (s *Service) isExpired(t *topology.Topic) bool {
	if !t.Import.IsRetired() {
		return false
	}
	until, expires := t.Import.KeptUntil(s.cfg.Catalog.EnforcedConfig(*t))
	return expires && time.Now().After(until)
}

// deleteExpired asks the name's leader first, because an operator may just have extended the retention.
func (s *Service) deleteExpired(ctx context.Context, t *topology.Topic) error {
	ctx, cancel := context.WithTimeout(ctx, retireTimeout)
	defer cancel()
	current, err := s.cfg.Catalog.Current(ctx, t.Name)
	if err != nil || !s.isExpired(&current) {
		return err
	}
	return s.cfg.Catalog.DeleteByID(ctx, current.Name, current.ID)
}

func (s *Service) describeRetired(t *topology.Topic) report.Retired {
	r := report.Retired{Name: t.Name, FormerName: t.Import.FormerName, Time: time.UnixMilli(t.Import.RetiredAtMS).UTC()}
	r.KeptUntil, _ = t.Import.KeptUntil(s.cfg.Catalog.EnforcedConfig(*t))
	return r
}
