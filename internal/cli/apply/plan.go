package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/topics"
)

// planner makes one plan. It only reads from the cluster.
type planner struct {
	cfg    *config
	client *apiclient.Client
	conn   *command.Connection
	warn   func(string)
	// unattended means that nobody can confirm a change, so the plan must have none that needs that.
	unattended bool

	accounts accountState

	steps        []step
	unfinished   []user // that get their passwords after their ACLs
	topicChanges []topics.Change
	questions    []string          // that a person must confirm, besides those about topics
	readers      map[string]string // by topic, a queue to which an earlier step adds it
	problems     []error
	aborted      error // a failure that is no entry's fault
}

// plan fills p.steps, or returns the problems of all entries.
//
// Accounts follow topics and queues, because an application that gained access earlier would create
// those with default settings. The caller's own password is last, because it ends the caller's login.
func (p *planner) plan(ctx context.Context) error {
	p.readers = map[string]string{}
	if err := p.loadAccounts(ctx); err != nil {
		return command.Explain(err, "accounts")
	}
	for _, t := range p.cfg.topics {
		p.check(t.entry, func() error { return p.planTopic(ctx, t) })
	}
	for _, q := range p.cfg.queues {
		p.check(q.entry, func() error { return p.planQueue(ctx, q) })
	}
	for _, s := range p.cfg.schedules {
		p.check(s.entry, func() error { return p.planSchedule(ctx, s) })
	}
	var caller *user
	for _, u := range p.cfg.users {
		if u.principal() == p.accounts.caller {
			caller = &u
			continue
		}
		p.check(u.entry, func() error { return p.planUser(ctx, u) })
	}
	for _, t := range p.cfg.tokens {
		p.check(t.entry, func() error { return p.planToken(ctx, t) })
	}
	for _, q := range p.cfg.quotas {
		p.check(q.entry, func() error { return p.planQuota(q) })
	}
	p.planACLs(ctx)
	for _, u := range p.unfinished {
		p.putUser(creation(u.object), u)
	}
	if caller != nil {
		p.check(caller.entry, func() error { return p.planUser(ctx, *caller) })
	}

	switch {
	case len(p.problems) > 0:
		return errors.Join(p.problems...)
	case p.aborted != nil:
		return p.aborted
	}
	return topics.CheckNewTopics(ctx, p.client, p.topicChanges)
}

// check plans one entry and records its problem. After a failure that would recur for every entry, it
// does nothing.
func (p *planner) check(e entry, plan func() error) {
	if p.aborted != nil {
		return
	}
	err := plan()
	switch {
	case err == nil:
	case isTransient(err), apiclient.StatusOf(err) == http.StatusUnauthorized:
		p.aborted = command.Explain(err, e.object.String())
	default:
		p.problems = append(p.problems, fmt.Errorf("%s: %s: %w", e.at, e.object, err))
	}
}

// add appends the step for one object. run is called only if the object differs.
func (p *planner) add(c change, run func(context.Context) error) {
	explained := func(ctx context.Context) error { return command.Explain(run(ctx), c.object.String()) }
	p.steps = append(p.steps, step{changes: []change{c}, run: explained})
}

func isNotFound(err error) bool { return apiclient.StatusOf(err) == http.StatusNotFound }
