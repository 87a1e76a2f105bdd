package console

import (
	"fmt"
	"slices"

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

	Workers *int64       // nil if it is unknown
	Letters *letterCount // nil without a dead-letter topic
}

// Startable counts the jobs that further workers could take now.
func (v *queueView) Startable() int64 { return v.Runnable - v.Leased }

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
	if topic := v.Settings.DeadLetterTopic; topic != "" {
		letters, cancel := newLetterCounter(r)
		defer cancel()
		v.Letters = new(letters.ofQueue(r.Group(), topic))
	}
}

// LacksWorkers reports whether jobs are due, and it is known that nobody asks for them.
func (v *queueView) LacksWorkers() bool {
	return v.Workers != nil && *v.Workers == 0 && v.Backlog > 0 && v.Settings.Push == ""
}
