package source

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

const jobsRemedy = `set "jobs: true" and http-servers in the link`

// CanExportJobs reports whether the source is a Skein cluster that can serve a standby.
func (d *Description) CanExportJobs() bool { return d.featureLevel() >= topology.Level7 }

// describeJobs sets d.Jobs, or says why not.
func (s *Source) describeJobs(ctx context.Context, d *Description) {
	switch {
	case !s.Jobs:
		s.noteSchedules(ctx, d)
		return
	case !d.CanExportJobs():
		d.problem(`read queues and schedules: the source is no Skein cluster at feature level 7; upgrade it, or remove "jobs" from the link`)
		return
	}
	var request manifest.JobsRequest
	for _, t := range d.Topics {
		request.Topics = append(request.Topics, t.Name)
	}
	jobs := new(manifest.Jobs)
	err := s.call(ctx, http.MethodPost, "/v1/standby/definitions", request, jobs)
	if err != nil {
		d.problem("read queues and schedules at http-servers: %v", err)
		return
	}
	d.Jobs = jobs
	for _, name := range request.Topics {
		_, isCovered := jobs.Topics[name]
		if !isCovered {
			d.problem("topic %s: the source withholds its queues and schedules, which need the permission Read on it", name)
		}
	}
	for i := range jobs.Queues {
		s.noteDependencies(d, &jobs.Queues[i].Queue)
	}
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

// noteQueues lists the share groups and queues among names that are not copied.
func (s *Source) noteQueues(d *Description, names []string) {
	const uncopied = "share group or queue %s: progress and settings are not copied, so retained jobs run again or are skipped"
	if d.Jobs != nil {
		copied := map[string]bool{}
		for _, q := range d.Jobs.Queues {
			copied[q.Name] = true
		}
		names = slices.DeleteFunc(names, func(name string) bool { return copied[name] })
	}
	list := strings.Join(names, ", ")
	switch {
	case len(names) == 0:
	case d.Jobs != nil:
		d.note("queue %s: it reads no mirrored topic", list)
	case d.skein && !s.Jobs:
		d.note(uncopied+"; %s", list, jobsRemedy)
	default:
		d.note(uncopied, list)
	}
}

// noteSchedules is for a link without jobs. It says nothing only if the source is known to have no schedule.
func (s *Source) noteSchedules(ctx context.Context, d *Description) {
	if d.featureLevel() < topology.Level6 {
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
	client, err := s.connectHTTP(ctx, nil)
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
