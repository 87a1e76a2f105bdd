package source

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

const jobsRemedy = `set "jobs: true" and http-servers in the link`

// JobsChoice is the problem of a link that does not state "jobs". Neither value is safe for every link.
const JobsChoice = `the source is a Skein cluster, so the link must state "jobs". ` +
	`With "jobs: true" and http-servers, it copies queues and schedules, which run here only after a failover or a promotion; ` +
	`it also replaces the queues that are defined here on its mirrors, and follows the deletion of topics. ` +
	`With "jobs: false", it does none of that, so queues start anew here, and repeat or skip jobs`

// DescribeJobs returns the Jobs that belong to a result of DescribeTopics, or says why not.
func (s *Source) DescribeJobs(ctx context.Context, topics *Description) *Description {
	d := topics.part()
	switch {
	case len(d.found) == 0 || d.isOutdatedSkein():
	case !s.Jobs:
		s.noteSchedules(ctx, d)
	case !d.IsSupportedSkein():
		d.problem(`read queues and schedules: the source does not report that it is a Skein cluster; if it is none, remove "jobs" from the link`)
	default:
		s.describeJobs(ctx, d)
	}
	return d
}

func (s *Source) describeJobs(ctx context.Context, d *Description) {
	names := d.topicNames()
	export, err := s.export(ctx, &s.exports.jobs, manifest.ExportRequest{Part: manifest.ExportJobs, Topics: names})
	if err != nil {
		d.problem("read queues and schedules at http-servers: %v", err)
		return
	}
	d.Jobs = selectJobs(export, names)
	for _, name := range names {
		_, isCovered := d.Jobs.Topics[name]
		if !isCovered {
			d.topicProblem(name, "the source withholds its queues and schedules, which need the permission Read on it, and Describe on each of its queues")
		}
	}
	for i := range d.Jobs.Queues {
		s.noteDependencies(d, &d.Jobs.Queues[i].Queue)
	}
}

// selectJobs returns what belongs to those of the topics that an export covers, sorted by name.
func selectJobs(export *manifest.Export, topics []string) *manifest.Jobs {
	exported := map[string]uuid.UUID{}
	jobs := &manifest.Jobs{Level: export.Level, Topics: map[string]uuid.UUID{}}
	for _, b := range export.Buckets {
		maps.Copy(exported, b.Topics)
		jobs.Queues = append(jobs.Queues, b.Queues...)
		jobs.Schedules = append(jobs.Schedules, b.Schedules...)
	}
	for _, name := range topics {
		if id, ok := exported[name]; ok {
			jobs.Topics[name] = id
		}
	}
	isCovered := func(topic string) bool { return jobs.Topics[topic] != uuid.Nil }
	jobs.Queues = slices.DeleteFunc(jobs.Queues, func(q manifest.Queue) bool { return !slices.ContainsFunc(q.Topics, isCovered) })
	jobs.Schedules = slices.DeleteFunc(jobs.Schedules, func(s core.Schedule) bool { return !isCovered(s.Topic) })
	slices.SortFunc(jobs.Queues, func(a, b manifest.Queue) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(jobs.Schedules, func(a, b core.Schedule) int { return strings.Compare(a.Name, b.Name) })
	return jobs
}

// noteDependencies lists what a copied queue needs, and the link does not copy.
func (s *Source) noteDependencies(d *Description, q *topology.Queue) {
	for _, topic := range q.Topics {
		if !s.Topics.Match(topic) {
			d.note("queue %s: its jobs in topic %s, which the link does not select", q.Name, topic)
		}
	}
	if q.DeadLetterTopic != "" && !s.Topics.Match(q.DeadLetterTopic) {
		d.note("queue %s: its dead letters in topic %s, which the link does not select", q.Name, q.DeadLetterTopic)
	}
	if q.Push != "" {
		d.note("queue %s: the webhook %s; define it in both clusters", q.Name, q.Push)
	}
}

// UncopiedQueues returns the note on the share groups and queues that are not copied, if there are any. It
// takes the results of DescribeGroups and DescribeJobs.
func (s *Source) UncopiedQueues(groups, jobs *Description) (notes []string) {
	const uncopied = "share group or queue %s: progress and settings are not copied, so retained jobs run again or are skipped"
	names := slices.Clone(groups.queues)
	if jobs.Jobs != nil {
		copied := map[string]bool{}
		for _, q := range jobs.Jobs.Queues {
			copied[q.Name] = true
		}
		names = slices.DeleteFunc(names, func(name string) bool { return copied[name] })
	}
	list := strings.Join(names, ", ")
	switch {
	case len(names) == 0:
		return nil
	case jobs.Jobs != nil:
		return []string{fmt.Sprintf("queue %s: it reads no mirrored topic", list)}
	case groups.skein && !s.Jobs:
		return []string{fmt.Sprintf(uncopied+"; %s", list, jobsRemedy)}
	}
	return []string{fmt.Sprintf(uncopied, list)}
}

// noteSchedules is for a link without jobs. It says nothing only if the source is known to have no schedule.
func (s *Source) noteSchedules(ctx context.Context, d *Description) {
	if !d.IsSupportedSkein() {
		return
	}
	if s.http != nil {
		var page topology.ScheduleList
		err := s.call(ctx, http.MethodGet, "/v1/schedules?limit=1", nil, &page)
		if err == nil && len(page.Schedules) == 0 {
			return
		}
	}
	d.note("schedules are not copied; %s", jobsRemedy)
}

// noteOtherSchedules lists the schedules that a link with jobs leaves out.
func (s *Source) noteOtherSchedules(ctx context.Context, d *Description) error {
	client, err := s.sharedClient(ctx)
	if err != nil {
		return err
	}
	schedules, err := client.Schedules(ctx, "", false)
	for _, schedule := range schedules {
		_, isCovered := d.Jobs.Topics[schedule.Topic]
		if !isCovered {
			d.note("schedule %s: its topic %s is not mirrored", schedule.Name, schedule.Topic)
		}
	}
	return err
}

// Ledgers returns the progress of the queues on a partition.
func (s *Source) Ledgers(ctx context.Context, r manifest.LedgersRequest) (*manifest.Ledgers, error) {
	query := url.Values{"topicId": {r.TopicID.String()}}
	if r.Standby != uuid.Nil {
		query.Set("standby", r.Standby.String())
	}
	if r.Unless != "" {
		query.Set("unless", r.Unless)
	}
	path := fmt.Sprintf("/v1/standby/topics/%s/partitions/%d?%s", url.PathEscape(r.Topic), r.Partition, query.Encode())
	ledgers := new(manifest.Ledgers)
	return ledgers, s.call(ctx, http.MethodGet, path, nil, ledgers)
}

// call sends a request to http-servers. After a failure, the next one reads the credentials again.
func (s *Source) call(ctx context.Context, method, path string, body, out any) error {
	client, err := s.sharedClient(ctx)
	if err != nil {
		return err
	}
	_, err = client.Call(ctx, method, path, body, out)
	if err != nil {
		s.shared.CompareAndSwap(client, nil)
		client.Close()
	}
	return err
}

// sharedClient is like connectHTTP, but keeps the connections for frequent requests.
func (s *Source) sharedClient(ctx context.Context) (*apiclient.Client, error) {
	client := s.shared.Load()
	if client != nil {
		return client, nil
	}
	client, err := s.connectHTTP(ctx)
	if err == nil {
		s.share(client)
	}
	return client, err
}

func (s *Source) share(client *apiclient.Client) {
	old := s.shared.Swap(client)
	if old != nil {
		old.Close()
	}
}
