package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// maxRecentJobs is the length of the list of topology.StateRecent.
const maxRecentJobs = 1000

// keepHistory preserves the history of the queues that this broker serves, and expires the rest.
func (ld *Leader) keepHistory(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, history.KeepInterval)
	defer cancel()
	ld.eachServed(func(pt *partition, _ *topology.Topic) {
		_ = pt.shard.With(ctx, func(m *ledger.Machine) { // a history outlasts many failed turns
			now := time.Now()
			for _, q := range m.Queues(now) {
				ld.history.Keep(now, &q.Queue)
			}
		})
	})
	ld.history.Expire(time.Now())
}

func (ld *Leader) handleHistory(_ context.Context, query history.Query) (history.Report, error) {
	return ld.history.Report(query), nil
}

// clusterHistory is the sum of the brokers' reports.
type clusterHistory struct {
	topics        []topology.Topic // by name
	hour          history.Hour
	endings       []history.Ending
	completeSince time.Time
	lacksBroker   bool
}

// readHistory asks every broker, because any of them may have led a partition within the last hour.
func (j *Jobs) readHistory(ctx context.Context, queue string, named []string, endings int) (*clusterHistory, error) {
	cfg := &j.peers.cfg
	d, names, err := j.topicsOf(ctx, queue, named)
	if err != nil {
		return nil, err
	}
	sum := new(clusterHistory)
	query := history.Query{Queue: queue, QueueID: d.ID, Endings: endings}
	for _, name := range names {
		t, err := j.peers.cfg.Topics.Current(ctx, name)
		if errors.Is(err, topology.ErrUnknownTopic) {
			continue
		}
		if err != nil {
			return nil, err
		}
		sum.topics = append(sum.topics, t)
		query.Topics = append(query.Topics, t.ID)
	}

	brokers := append(cfg.Cluster.Live(), cfg.Self)
	sum.lacksBroker = len(brokers) < j.cfg.Brokers()
	for _, result := range j.history.AtEach(ctx, brokers, query) {
		if result.Err != nil {
			sum.lacksBroker = true
			continue
		}
		sum.hour.Add(result.Value.Minutes)
		sum.endings = append(sum.endings, result.Value.Endings...)
		sum.completeSince = wait.Later(sum.completeSince, result.Value.CompleteSince)
	}
	sum.endings = history.Newest(sum.endings, endings)
	return sum, nil
}

// Activity implements core.Jobs.
func (j *Jobs) Activity(ctx context.Context, _ core.Caller, queue string, topics []string) (topology.QueueActivity, error) {
	past, err := j.readHistory(ctx, queue, topics, 0)
	if err != nil {
		return topology.QueueActivity{}, err
	}
	now := time.Now()
	if past.lacksBroker {
		past.completeSince = now
	}
	return topology.QueueActivity{Minutes: past.hour.Until(now), CompleteSince: past.completeSince.UTC()}, nil
}

// addRecent adds the jobs whose deliveries ended last. The history selects them, and their leaders
// report their present states.
func (l *listing) addRecent(ctx context.Context) error {
	past, err := l.jobs.readHistory(ctx, l.Queue, l.Topics, maxRecentJobs)
	if err != nil {
		return err
	}
	endings, err := past.endingsFrom(l.After)
	if err != nil {
		return err
	}
	l.page.Incomplete = past.lacksBroker
	for _, e := range endings {
		t := &past.topics[e.Topic]
		if len(l.page.Jobs) == l.Limit || l.recordBytes >= maxListBytes || l.isOverdue() {
			l.page.Next = fmt.Sprintf("%d:%s", e.At, topology.JobID{Topic: t.Name, Partition: e.Partition, Offset: e.Offset})
			return nil
		}
		err := l.addEnded(ctx, t, &e)
		if err != nil {
			return err
		}
		l.advanced = true
	}
	return nil
}

// endingsFrom applies a cursor, which is the time and the position of the next ending.
func (h *clusterHistory) endingsFrom(cursor string) ([]history.Ending, error) {
	if cursor == "" {
		return h.endings, nil
	}
	timeText, idText, _ := strings.Cut(cursor, ":")
	at, timeErr := strconv.ParseInt(timeText, 10, 64)
	id, idErr := topology.ParseJobID(idText)
	if timeErr != nil || idErr != nil {
		return nil, core.Invalid("after %.300q: must be the value of next in an earlier page of recent jobs", cursor)
	}
	topic := slices.IndexFunc(h.topics, func(t topology.Topic) bool { return t.Name == id.Topic })
	next := history.Ending{Event: history.Event{At: at, Offset: id.Offset}, Topic: int32(topic), Partition: id.Partition}
	first, _ := slices.BinarySearchFunc(h.endings, next, history.Compare)
	return h.endings[first:], nil
}

// addEnded adds the job of an ending, unless its record has been deleted.
func (l *listing) addEnded(ctx context.Context, t *topology.Topic, e *history.Ending) error {
	r := jobRequest{queuePartition: newQueuePartition(ctx, l.Queue, t, e.Partition), Offset: e.Offset, Listed: true}
	result, err := atLeader(ctx, l.jobs.peers, l.jobs.job, call.Read, t, e.Partition, r)
	if errors.Is(err, topology.ErrGone) || result.Rejected == rejectedUnknown {
		return nil
	}
	if err != nil {
		return err
	}
	job, err := l.jobs.present(ctx, t, e.Partition, &result.Job, l.Encoding)
	if err != nil {
		return err
	}
	e.Complete(&job.QueueEntry) // an earlier leader may have seen the delivery end
	l.page.Jobs = append(l.page.Jobs, job)
	l.recordBytes += len(job.Record)
	return nil
}
