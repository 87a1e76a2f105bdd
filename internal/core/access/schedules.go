package access

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// schedules gives a schedule the ACLs of its topic:
//
//   - Seeing it needs describe. Its record is shown only to its creator, and with read.
//   - Setting it needs write, and also write on its name if an ACL reserves that.
//   - Replacing, pausing or deleting it needs alter. Write is enough for its creator, and for anyone once
//     the creator has lost that permission.
//   - Running it now needs the same, and write.
type schedules struct {
	g    *Guard
	next core.Schedules
}

// AuthorizeTick returns nil if the creator of a schedule may write size bytes to its topic now, and
// charges them to its quota. It runs for every tick, so it audits nothing.
func (g *Guard) AuthorizeTick(creator core.PushOwner, topic string, size int) error {
	c, gr, err := g.creatorGrants(creator, topic)
	if err != nil {
		return err
	}
	if delay := g.produced.admit(c, gr.quota.ProduceBytesPerSecond, size); delay > 0 {
		return g.produced.throttled(delay)
	}
	return nil
}

// creatorGrants fails with topology.ErrForbidden unless creator may write to topic.
func (g *Guard) creatorGrants(creator core.PushOwner, topic string) (core.Caller, grants, error) {
	addr, _ := netip.ParseAddr(creator.Addr) // invalid if it is unknown
	c := core.Caller{Principal: creator.Principal, Origin: core.Origin{Addr: addr, Subject: creator.Subject}}
	gr, err := g.grantsOf(c)
	if err != nil || gr.superuser {
		return c, gr, err
	}
	var problem string
	switch {
	case creator.IsUser && !g.isUser(c.Principal): // an ACL for all users outlasts the account
		problem = "has no account"
	case !gr.on(core.ResourceTopic, topic).has(core.OpWrite):
		problem = fmt.Sprintf("may not write to topic %q", topic)
	default:
		return c, gr, nil
	}
	return c, gr, fmt.Errorf("%w: the schedule was set by %s, who %s; restore that access, or set it again as another user",
		topology.ErrForbidden, principalOf(c), problem)
}

// isOrphan reports whether the creator of s is known to have lost its permission.
func (s schedules) isOrphan(schedule *core.Schedule) bool {
	_, _, err := s.g.creatorGrants(schedule.Creator, schedule.Topic)
	return errors.Is(err, topology.ErrForbidden)
}

// deny audits a denial. Its error does not name the topic, which the caller may not know of.
func (s schedules) deny(c core.Caller, op core.Operation, schedule *core.Schedule) error {
	s.g.audit.denied(c, op, core.ResourceTopic, schedule.Topic)
	return fmt.Errorf("%w: %s needs %s on the topic of the existing schedule %q", denialOf(c), principalOf(c), op, schedule.Name)
}

// grantsOf rejects a caller without any ACL for topics, before a coordinator is asked whether a schedule exists.
func (s schedules) grantsOf(c core.Caller, op core.Operation) (grants, error) {
	gr, err := s.g.grantsOf(c)
	hasNone := !gr.superuser && !gr.covers(core.ResourceTopic)
	if err == nil && hasNone {
		err = s.g.deny(c, op, core.ResourceTopic, "*")
	}
	return gr, err
}

// change checks that c may change the schedule called name, and then calls apply. existing is nil if
// there is none. It starts again if another request has replaced the schedule in between.
func (s schedules) change(ctx context.Context, c core.Caller, name string, apply func(target core.ScheduleTarget, existing *core.Schedule) error) error {
	const attempts = 3
	gr, err := s.grantsOf(c, core.OpWrite)
	if err != nil {
		return err
	}
	for range attempts {
		var current core.ScheduleStatus
		current, err = s.next.DescribeSchedule(ctx, c, name)
		target := core.ScheduleTarget{Name: name, Checked: &core.ScheduleAccess{Topic: current.Topic, Creator: current.Creator.Principal}}
		switch {
		case errors.Is(err, topology.ErrNotFound):
			err = apply(target, nil)
		case err != nil:
			return err
		case s.mayChange(c, &gr, &current.Schedule):
			err = apply(target, &current.Schedule)
		default:
			return s.deny(c, core.OpAlter, &current.Schedule)
		}
		if !errors.Is(err, topology.ErrConflict) {
			break
		}
	}
	return err
}

func (s schedules) mayChange(c core.Caller, gr *grants, schedule *core.Schedule) bool {
	ops := gr.on(core.ResourceTopic, schedule.Topic)
	if ops.has(core.OpAlter) {
		return true
	}
	isOwn := schedule.Creator.Principal == c.Principal || s.isOrphan(schedule)
	return isOwn && ops.has(core.OpWrite)
}

// redact removes the record from the status of another's schedule, unless c may read its topic.
func (s schedules) redact(c core.Caller, status *core.ScheduleStatus) {
	isCreator := c.Principal != "" && status.Creator.Principal == c.Principal
	if !isCreator && !s.g.Permits(c, core.OpRead, core.ResourceTopic, status.Topic) {
		status.Key, status.Value, status.Headers = nil, nil, nil
		status.Redacted = true
	}
}

// authorizePut checks that c may write to topic and use the name, also without its groups.
func (s schedules) authorizePut(c core.Caller, name, topic string) error {
	gr, err := s.g.require(c, core.OpWrite, core.ResourceTopic, topic)
	if err != nil {
		return err
	}
	if err := s.g.requireOwn(c, workSchedule, core.OpWrite, core.ResourceTopic, topic); err != nil {
		return err
	}
	own, err := s.g.grantsOf(withoutGroups(c))
	if err != nil || own.mayNameSchedule(name) {
		return err
	}
	denial := s.g.deny(c, core.OpWrite, core.ResourceSchedule, name)
	if gr.mayNameSchedule(name) {
		return outlivesToken(denial, workSchedule)
	}
	return denial
}

func (s schedules) PutSchedule(ctx context.Context, c core.Caller, r core.SchedulePut) (status core.ScheduleStatus, created bool, err error) {
	if err := s.authorizePut(c, r.Name, r.Definition.Topic); err != nil {
		return status, false, err
	}
	r.Creator = *s.g.pushOwner(c)
	if s.g.cfg.AutoCreate {
		r.MayCreate = func(topic string) error { return s.g.Authorize(c, core.OpCreate, core.ResourceTopic, topic) }
	}
	err = s.change(ctx, c, r.Name, func(target core.ScheduleTarget, existing *core.Schedule) (err error) {
		r.ScheduleTarget = target
		r.TakeOver = existing != nil && s.isOrphan(existing)
		if existing == nil { // another replica of the application may create it first
			r.Checked = &core.ScheduleAccess{Topic: r.Definition.Topic, Creator: c.Principal}
		}
		status, created, err = s.next.PutSchedule(ctx, c, r)
		return err
	})
	detail := struct {
		Topic string `json:"topic"`
		core.ScheduleTiming
		Paused *bool `json:"paused,omitempty"`
	}{r.Definition.Topic, r.Definition.ScheduleTiming, r.Paused}
	s.g.audit.changed(c, "set-schedule", r.Name, detail, err)
	return status, created, err
}

func (s schedules) PauseSchedule(ctx context.Context, c core.Caller, target core.ScheduleTarget, paused bool) (status core.ScheduleStatus, err error) {
	err = s.change(ctx, c, target.Name, func(checked core.ScheduleTarget, _ *core.Schedule) (err error) {
		status, err = s.next.PauseSchedule(ctx, c, checked, paused)
		return err
	})
	s.g.audit.changed(c, "pause-schedule", target.Name, map[string]bool{"paused": paused}, err)
	s.redact(c, &status)
	return status, err
}

func (s schedules) DeleteSchedule(ctx context.Context, c core.Caller, target core.ScheduleTarget) error {
	err := s.change(ctx, c, target.Name, func(checked core.ScheduleTarget, _ *core.Schedule) error {
		return s.next.DeleteSchedule(ctx, c, checked)
	})
	s.g.audit.changed(c, "delete-schedule", target.Name, nil, err)
	return err
}

func (s schedules) RunSchedule(ctx context.Context, c core.Caller, target core.ScheduleTarget) (jobID string, err error) {
	err = s.change(ctx, c, target.Name, func(checked core.ScheduleTarget, existing *core.Schedule) (err error) {
		if existing != nil && !s.g.Permits(c, core.OpWrite, core.ResourceTopic, existing.Topic) {
			return s.deny(c, core.OpWrite, existing)
		}
		checked.SeenRun = target.SeenRun
		jobID, err = s.next.RunSchedule(ctx, c, checked)
		return err
	})
	s.g.audit.changed(c, "run-schedule", target.Name, nil, err)
	return jobID, err
}

// ScheduleOutcomes leaves out the queues that the caller may not describe.
func (s schedules) ScheduleOutcomes(ctx context.Context, c core.Caller, list []core.ScheduleStatus) ([]topology.ScheduleOutcomes, error) {
	gr, err := s.grantsOf(c, core.OpDescribe)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if gr.hidesTopic(list[i].Topic) {
			return nil, s.deny(c, core.OpDescribe, &list[i].Schedule)
		}
	}
	all, err := s.next.ScheduleOutcomes(ctx, c, list)
	isHidden := func(queue string) bool { return !gr.on(core.ResourceGroup, queue).has(core.OpDescribe) }
	for i := range all {
		all[i].Incomplete = all[i].Incomplete || slices.ContainsFunc(all[i].Queues, isHidden)
		all[i].Queues = slices.DeleteFunc(all[i].Queues, isHidden)
		for _, run := range all[i].Runs {
			maps.DeleteFunc(run.States, func(queue string, _ topology.QueueState) bool { return isHidden(queue) })
		}
	}
	return all, err
}

func (s schedules) DescribeSchedule(ctx context.Context, c core.Caller, name string) (core.ScheduleStatus, error) {
	gr, err := s.grantsOf(c, core.OpDescribe)
	if err != nil {
		return core.ScheduleStatus{}, err
	}
	status, err := s.next.DescribeSchedule(ctx, c, name)
	if err != nil {
		return core.ScheduleStatus{}, err
	}
	if !gr.on(core.ResourceTopic, status.Topic).has(core.OpDescribe) {
		return core.ScheduleStatus{}, s.deny(c, core.OpDescribe, &status.Schedule)
	}
	s.redact(c, &status)
	return status, nil
}

// ListSchedules reads on until it has a visible schedule, so that the cursor never names a hidden one.
func (s schedules) ListSchedules(ctx context.Context, c core.Caller, q core.ScheduleQuery) (visible core.SchedulePage, _ error) {
	gr, err := s.g.requireList(c, core.ResourceTopic)
	if err != nil {
		return visible, err
	}
	limit := q.Limit
	for {
		page, err := s.next.ListSchedules(ctx, c, q)
		if err != nil {
			return visible, err
		}
		for _, status := range page.Schedules {
			q.After = status.Name
			if !gr.on(core.ResourceTopic, status.Topic).has(core.OpDescribe) {
				continue
			}
			if len(visible.Schedules) == limit {
				page.More = true
				break
			}
			s.redact(c, &status)
			visible.Schedules = append(visible.Schedules, status)
		}
		if len(visible.Schedules) > 0 || !page.More {
			visible.More = page.More
			return visible, nil
		}
		q.Limit = core.MaxSchedulePage // a small limit would take many calls to pass the hidden ones
	}
}
