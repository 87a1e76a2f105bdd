package queues

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/singleflight"
)

// reportLife is how long producers' requests share a report of a topic's retention.
const reportLife = 5 * time.Second

// recentReports keeps producers from asking a topic's leaders once for each request.
type recentReports struct {
	fetches singleflight.Group

	mu      sync.Mutex
	byTopic map[uuid.UUID]recentReport
}

type recentReport struct {
	core.TopicRetention
	at time.Time
}

func (r recentReport) isOutdated() bool { return time.Since(r.at) > reportLife }

// RecentRetention is like Retention, but may reuse a report in which retention waits. Any other is
// fetched again, so that a new queue counts at once.
func (j *Jobs) RecentRetention(ctx context.Context, t *topology.Topic) (core.TopicRetention, error) {
	recent := &j.reports
	recent.mu.Lock()
	known := recent.byTopic[t.ID]
	recent.mu.Unlock()
	if !known.isOutdated() {
		return known.TopicRetention, nil
	}

	fetched, err, _ := recent.fetches.Do(t.ID.String(), func() (any, error) {
		report, err := j.Retention(ctx, core.Caller{}, t.Name)
		if err != nil || !report.RetainUnsettled {
			return report, err
		}
		recent.mu.Lock()
		defer recent.mu.Unlock()
		maps.DeleteFunc(recent.byTopic, func(_ uuid.UUID, r recentReport) bool { return r.isOutdated() })
		recent.byTopic[t.ID] = recentReport{report, time.Now()}
		return report, nil
	})
	return fetched.(core.TopicRetention), err
}
