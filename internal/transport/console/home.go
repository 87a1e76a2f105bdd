package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// Limits of the home page. It reports what lies beyond them as not checked.
const (
	checkTimeout     = 8 * time.Second
	maxCheckedGroups = 5000
	verdictsPerCall  = 200
	maxCheckedTopics = 100 // of dead letters
	maxCheckedRuns   = 200 // schedules whose jobs are looked up
)

const (
	lowDiskPercent = 10    // of free space
	laggingOffsets = 10000 // of a mirror topic
)

// finding is something that needs attention. URL leads to its cause.
type finding struct {
	badge
	Kind, Name, Cause, URL string
}

// checkup collects the results of concurrent checks.
type checkup struct {
	r *request

	mu        sync.Mutex
	findings  []finding
	Unchecked []string

	Cluster *clusterView   // nil if it could not be read
	Checked map[string]int // the numbers of groups and queues that have a verdict, by kind
	List    list[finding]
}

func (c *checkup) report(b badge, kind string, name any, cause, url string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.findings = append(c.findings, finding{b, kind, fmt.Sprint(name), cause, url})
}

// skip notes what was not checked. It shows an error among args as its cause.
func (c *checkup) skip(format string, args ...any) {
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = describeGap(err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Unchecked = append(c.Unchecked, fmt.Sprintf(format, args...))
}

// describeGap returns why a check is incomplete, as a clause.
func describeGap(err error) string {
	if errors.Is(err, core.ErrPartialList) {
		err = core.ErrPartialList
	}
	return causeOf(err)
}

func showHome(r *request) (any, error) {
	if r.Broker == nil {
		return redirect("/ui/groups"), nil
	}
	c := &checkup{r: r, Checked: map[string]int{}}
	// This also sends a visitor who must sign in to that page.
	topics, err := r.Broker.Metadata.ListTopics(r.ctx, r.Caller)
	if errors.Is(err, topology.ErrUnavailable) {
		c.skip("Dead letters: %v.", err)
	} else if err != nil {
		return nil, err
	}
	var cancel context.CancelFunc
	r.ctx, cancel = context.WithTimeout(r.ctx, checkTimeout)
	defer cancel()
	var wg sync.WaitGroup
	if r.Can(core.OpDescribe, core.ResourceCluster) {
		wg.Go(c.checkCluster)
	} else {
		c.skip("Brokers, disks, backups and links: you may not describe the cluster.")
	}
	if r.LacksQuorum() { // each check would wait for its timeout
		c.skip("Groups, queues, schedules, dead letters, links and tokens: too few brokers can reach each other.")
	} else {
		c.checkWorkloads(topics)
	}
	wg.Wait()
	slices.Sort(c.Unchecked)
	slices.SortFunc(c.findings, func(a, b finding) int { // "bad" sorts before "warn"
		return cmp.Or(cmp.Compare(a.Tone, b.Tone), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Label, b.Label))
	})
	c.List = paginate(r, c.findings)
	return c, nil
}

// checkWorkloads runs the checks that need the ranges' leaders.
func (c *checkup) checkWorkloads(topics []core.TopicInfo) {
	var wg sync.WaitGroup
	if c.r.Can(core.OpDescribe, core.ResourceCluster) {
		wg.Go(c.checkLinks)
	}
	if c.r.canListTokens() {
		wg.Go(c.checkTokens)
	}
	wg.Go(c.checkSchedules)
	groups := c.listGroups()
	wg.Go(func() { c.checkVerdicts(groups) })
	c.checkDeadLetters(groups, topics)
	wg.Wait()
}

func (c *checkup) checkCluster() {
	v, err := loadCluster(c.r)
	if err != nil {
		c.skip("Brokers, disks and backups: %v.", err)
		return
	}
	c.Cluster = v
	for _, b := range v.Brokers {
		c.checkBroker(b.BrokerStatus)
	}
	ranges := map[badge]int{}
	for _, row := range v.Ranges {
		ranges[row.Health]++
	}
	for health, n := range ranges {
		if health.Tone != "ok" {
			c.report(health, "Cluster", "Ranges", fmt.Sprintf("%d of %d ranges", n, len(v.Ranges)), "/ui/cluster")
		}
	}
	if v.Info.Waits != "" {
		c.report(badge{"Not formed", "bad"}, "Cluster", "Ranges", v.Info.Waits, "/ui/cluster")
	}
	if c.r.Backups != nil {
		c.checkBackups(loadBackups(c.r, v.Info))
	}
}

func (c *checkup) checkBroker(b topology.BrokerStatus) {
	for _, t := range b.Troubles {
		c.report(badge{"Failing", "bad"}, "Broker", b.Ordinal, t.What+". "+t.Do, "/ui/cluster")
	}
	if i := b.Impaired; i != nil {
		c.report(badge{"Impaired", "bad"}, "Broker", b.Ordinal, fmt.Sprintf("%s: %s. %s", i.Cause, i.Detail, i.Advice()), "/ui/cluster")
	} else if b.Run == nil {
		c.report(badge{"Unreachable", "bad"}, "Broker", b.Ordinal, b.Host+" does not respond", "/ui/cluster")
	} else if !b.Ready {
		reason := cmp.Or(b.Reasons...)
		c.report(badge{"Not ready", "warn"}, "Broker", b.Ordinal, cmp.Or(apiclient.OutageCause(reason), reason), "/ui/cluster")
	}
	if u := b.Usage; u == nil {
		c.skip("The disk of broker %d: the broker did not report it.", b.Ordinal)
	} else if u.FreeBytes < u.DiskBytes/100*lowDiskPercent {
		c.report(badge{"Low disk space", "warn"}, "Broker", b.Ordinal, formatSize(u.FreeBytes)+" of "+formatSize(u.DiskBytes)+" is free", "/ui/cluster")
	}
}

func (c *checkup) checkBackups(v *backupsView) {
	const url = "/ui/cluster/backups"
	switch {
	case v.Store != nil:
		c.report(badge{"Failing", "bad"}, "Backup", "Object store", v.Store.Error(), url)
	case v.Health.Tone == "bad":
		c.report(v.Health, "Backup", "Cuts", cmp.Or(v.Damage, v.Error, "no recent consistent cut; the schedule is "+v.Schedule()), url)
	case v.Error != "":
		c.report(badge{"Failing", "warn"}, "Backup", "Cuts", v.Error, url)
	}
	for _, b := range v.Brokers {
		switch {
		case !b.Known:
			c.skip("The archive of broker %d: the broker did not report it.", b.Ordinal)
		case b.Diverged > 0:
			c.report(badge{"Diverged", "bad"}, "Broker", b.Ordinal, fmt.Sprintf("the archive has other records than %d of its partitions", b.Diverged), url)
		case b.IsLate():
			c.report(badge{"Archive late", "warn"}, "Broker", b.Ordinal, "an upload is overdue by "+formatAge(b.Lag.Seconds()), url)
		}
	}
}

func (c *checkup) checkLinks() {
	const url = "/ui/cluster/links"
	links, err := c.r.Links.Links(c.r.ctx, c.r.Caller)
	if err != nil {
		c.skip("Links: %v.", err)
	}
	for _, l := range links {
		if len(l.Sync.Problems) > 0 {
			c.report(badge{"Not in sync", "warn"}, "Link", l.Name, l.Sync.Problems[0], url)
		}
		for _, t := range l.Topics {
			switch offsets, known := t.Lag(); {
			case t.Problem() != nil:
				c.report(mirrorHealth(t), "Mirror", t.Name, t.Problem().Problem, url)
			case offsets >= laggingOffsets:
				c.report(badge{"Lagging", "warn"}, "Mirror", t.Name, formatCount(offsets)+" offsets behind the source of link "+l.Name, url)
			case !known:
				c.report(badge{"No contact", "warn"}, "Mirror", t.Name, "its lag is unknown, because the source has not responded", url)
			}
		}
	}
}

func (c *checkup) checkSchedules() {
	var active []core.ScheduleStatus
	after, err := eachSchedule(c.r, core.ScheduleQuery{Limit: core.MaxSchedulePage}, func(s core.ScheduleStatus) bool {
		if s.Error != "" {
			c.report(badge{"Failing", "bad"}, "Schedule", s.Name, s.Error, link("/ui/queues/schedules", "only", s.Name))
		} else if !s.Paused && s.StandbyOf == "" {
			active = append(active, s)
		}
		return true
	})
	if err != nil {
		c.skip("Schedules: %v.", err)
	} else if after != "" {
		c.skip("The schedules whose names follow %s: there are too many for this page.", after)
	}
	if len(active) > 0 {
		c.checkRuns(active)
	}
}

// checkRuns reports the schedules that write their records, but get no work done.
func (c *checkup) checkRuns(schedules []core.ScheduleStatus) {
	outcomes, _ := c.r.Broker.Schedules.ScheduleOutcomes(c.r.ctx, c.r.Caller, schedules[:min(len(schedules), maxCheckedRuns)])
	unknown := len(schedules) - len(outcomes) // all of them after an error
	for i, outcome := range outcomes {
		s := schedules[i]
		problem := outcome.Problem(time.UnixMilli(s.Skipped))
		if problem == topology.ProblemUnknown {
			unknown++
		} else if problem != "" {
			c.report(problemBadges[problem], "Schedule", s.Name, string(problem), link("/ui/queues/schedules", "only", s.Name))
		}
	}
	if unknown > 0 {
		c.skip("The jobs of %s: see the page of schedules.", countOf(unknown, "schedule"))
	}
}

// listGroups returns the groups and queues, those with most lag first. ListGroups omits what it cannot
// read, so the lag monitor is asked too.
func (c *checkup) listGroups() []topology.GroupSummary {
	r := c.r
	groups, err := r.Broker.GroupAdmin.ListGroups(r.ctx, r.Caller, "")
	if err != nil {
		c.skip("Groups and their dead letters: %v.", err)
	}
	listed := map[string]bool{}
	for _, g := range groups {
		listed[g.Name] = true
	}
	if source := r.Lag[r.Cluster()]; source != nil {
		names, _ := source.Groups(r.ctx) // ListGroups has reported a missing range
		for _, name := range names {
			if !listed[name] {
				groups = append(groups, topology.GroupSummary{Name: name})
			}
		}
	}
	slices.SortStableFunc(groups, func(a, b topology.GroupSummary) int { return cmp.Compare(b.Lag, a.Lag) })
	return groups
}

func (c *checkup) checkVerdicts(groups []topology.GroupSummary) {
	source := c.r.Lag[c.r.Cluster()]
	if source == nil {
		c.skip("The progress of groups and queues: lag-refresh is 0.")
		return
	}
	var unknown, hidden []string
	for i, part := range slices.Collect(slices.Chunk(groups, verdictsPerCall)) {
		rows := make([]groupRow, len(part))
		for j, g := range part {
			rows[j].GroupSummary = g
		}
		if i*verdictsPerCall < maxCheckedGroups {
			addVerdicts(c.r.ctx, source, rows)
		}
		for _, g := range rows {
			v, url := g.Verdict, link("/ui/group", "group", g.Name)
			verdict := g.Status()
			if g.Queue != nil {
				url = link("/ui/queue", "queue", g.Name)
			}
			switch {
			case v.OmitsTopics:
				hidden = append(hidden, g.Name)
			case v.Status >= lag.OK && !v.Unmonitored:
				c.Checked[kindOf(g.GroupSummary)]++
			case len(g.Topics) > 0 || g.LagUnknown: // otherwise it has nothing to read
				unknown = append(unknown, g.Name)
			}
			if v.Status > lag.OK {
				c.report(verdict, kindOf(g.GroupSummary), g.Name, v.Cause, url)
			}
			if v.Queue != nil && v.Queue.DeadLetterError != "" {
				c.report(badge{"Failing", "bad"}, "Queue", g.Name, "dead letters cannot be written: "+v.Queue.DeadLetterError, url)
			}
		}
	}
	c.skipGroups("The progress", unknown, "no verdict is available")
	c.skipGroups("The progress", hidden, "you may not describe all of their topics")
}

func kindOf(g topology.GroupSummary) string {
	if g.Queue != nil {
		return "Queue"
	}
	return "Group"
}

func (c *checkup) skipGroups(what string, names []string, reason any) {
	if len(names) > 1 {
		c.skip("%s of %s groups, such as %s: %v.", what, formatCount(len(names)), names[0], reason)
	} else if len(names) == 1 {
		c.skip("%s of %s: %v.", what, names[0], reason)
	}
}

// checkDeadLetters reads the letters, because the monitor's counts do not fall with a redelivery.
func (c *checkup) checkDeadLetters(groups []topology.GroupSummary, topics []core.TopicInfo) {
	exists := map[string]bool{}
	for _, t := range topics {
		exists[t.Name] = true
	}
	if exists[topology.DeadLetterCycleTopic] {
		c.skip("Dead letters that a cycle diverted to topic %s.", topology.DeadLetterCycleTopic)
	}
	var forbidden, unset, unread []string
	var failure error
	checked := 0
	for _, g := range groups {
		topic, known := c.r.DeadLetterTopic(g.Name)
		if g.Queue != nil {
			topic = g.Queue.DeadLetterTopic
		} else if g.Kafka == nil && !known {
			unset = append(unset, g.Name)
			continue
		}
		if g.Kafka != nil || topic == "" {
			continue
		} else if !c.r.permits(core.OpRead, core.ResourceTopic, topic) {
			forbidden = append(forbidden, g.Name)
			continue
		} else if !exists[topic] {
			continue
		}
		checked++
		err := errTooManyLetters
		if checked <= maxCheckedTopics {
			err = c.countLetters(g, topic)
		}
		if err != nil {
			unread = append(unread, g.Name)
			failure = cmp.Or(failure, err)
		}
	}
	c.skipGroups("The dead letters", forbidden, "you may not read their topic")
	c.skipGroups("The dead letters", unset, "this broker has not received the group settings yet")
	c.skipGroups("The dead letters", unread, failure)
}
