package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// overviewJobs is how many of a queue's oldest jobs its overview lists.
const overviewJobs = 5

// inQueue sets request.Queue before it shows one of a queue's pages.
func inQueue(show func(*request) (any, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		if err := findQueue(r); err != nil {
			return nil, err
		}
		return show(r)
	}
}

func findQueue(r *request) error {
	name := r.Get("queue")
	q, err := r.Broker.Queues.FindQueue(r.ctx, r.Caller, name)
	if err != nil {
		return err
	}
	if q.ConfigOnly {
		return fmt.Errorf("queue %.255q %w", name, topology.ErrNotFound)
	}
	r.Queue = &q
	return nil
}

// queueView is the part of a group's page that only a work queue has. The lag monitor sets only the counts.
type queueView struct {
	topology.QueueCounts
	Settings *topology.QueueSettings
	Limits   []string // that hold jobs back in some partition
	Oldest   []jobRow
	Activity *activityView

	// These are nil if they are unknown.
	Workers     *int64
	OpenLetters *core.DeadLetterCounts
}

// loadQueue returns nil for a consumer group.
func loadQueue(r *request, g lag.GroupStatus, detail topology.GroupDetail) (*queueView, error) {
	if detail.Queue == nil {
		if r.Broker != nil || g.Queue == nil {
			return nil, nil
		}
		return &queueView{QueueCounts: *g.Queue}, nil
	}
	v := &queueView{Settings: detail.Queue}
	for _, p := range detail.Partitions {
		v.Add(&p.Queue.QueueCounts)
		if limit := p.Queue.Limit; limit != "" && !slices.Contains(v.Limits, limit) {
			v.Limits = append(v.Limits, limit)
		}
	}
	v.addWorkersAndLetters(r)
	if !detail.OmitsTopics {
		v.Activity = loadActivity(r)
	}
	var err error
	v.Oldest, err = oldestJobs(r, "", overviewJobs)
	if isDenied(err) { // the page says that it omits topics
		return v, nil
	}
	return v, err
}

// addWorkersAndLetters leaves a count unknown after an error, which the count's own page then shows.
func (v *queueView) addWorkersAndLetters(r *request) {
	workers, err := r.Broker.Jobs.Workers(r.ctx, r.Caller, r.Group())
	if err == nil {
		v.Workers = new(int64(len(workers)))
	}
	topic := v.Settings.DeadLetterTopic
	if topic == "" || !r.permits(core.OpRead, core.ResourceTopic, topic) {
		return
	}
	counts, err := r.Broker.DeadLetters.CountDeadLetters(r.ctx, r.Caller, core.DeadLetterQuery{Queue: r.Group()})
	if err == nil && counts.Next == "" {
		v.OpenLetters = &counts
	}
}

// LacksWorkers reports whether jobs are due, and it is known that nobody asks for them.
func (v *queueView) LacksWorkers() bool {
	return v.Workers != nil && *v.Workers == 0 && v.Backlog > 0 && v.Settings.Push == ""
}

// changeQueue serves the buttons in the heading of a queue's pages.
func changeQueue(r *request) (string, error) {
	switch r.Get("do") {
	case "pause":
		return r.With("done", "paused"), patchQueue(r, `{"paused":true}`)
	case "resume":
		return r.With("done", "resumed"), patchQueue(r, `{"paused":false}`)
	case "purge":
		return "", purge(r)
	}
	return "", errUnknownButton
}

var errUnknownButton = core.Invalid("do: the form names no action of this page")

func patchQueue(r *request, settings string) error {
	_, _, err := r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, core.QueueChange{Name: r.Get("queue"), Settings: []byte(settings)})
	return err
}

func purge(r *request) error {
	ctx, cancel := r.actionContext()
	defer cancel()
	req := core.PurgeRequest{Queue: r.Get("queue"), DryRun: !r.isConfirmed()}
	if req.DryRun {
		counts, err := r.Broker.Jobs.Purge(ctx, r.Caller, req)
		if err != nil && ctx.Err() != nil {
			return fmt.Errorf("%w: the backlog could not be counted in time, and nothing was changed; use broker queues purge", topology.ErrUnavailable)
		}
		return cmp.Or(err, askToPurge(r, counts))
	}
	req.Scheduled = r.in.PostForm.Has("scheduled")
	counts, err := r.Broker.Jobs.Purge(ctx, r.Caller, req)
	if err != nil {
		return err // it has the count of a purge that stopped
	}
	r.report("Canceled %s. Kept %s waiting and %s leased.", countOf(counts.Purged, "job"), formatCount(counts.Scheduled), formatCount(counts.Running))
	return nil
}

func askToPurge(r *request, counts topology.Purge) error {
	question := &confirmation{Action: "Purge queue"}
	question.Effect = fmt.Sprintf("This cancels %s of %s: those that are due or wait for a retry. It keeps %s waiting and %s leased.\n\n"+
		"Jobs that become due before you confirm are canceled too. Other queues on the same topics keep theirs.",
		countOf(counts.Purged, "job"), r.Get("queue"), formatCount(counts.Scheduled), formatCount(counts.Running))
	if counts.Scheduled > 0 {
		question.Option = &option{Name: "scheduled", Label: "Also cancel " + countOf(counts.Scheduled, "waiting job")}
	}
	return question
}
