package dispatch

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// maxSurveyed bounds the calls that a survey adds to a receive, in a cluster of any size.
	maxSurveyed = 4
	// surveyTime is how long a receive waits for a survey. A later response serves the next receive.
	surveyTime = 50 * time.Millisecond
)

// survey asks the leaders that seem overdue when they last had a turn.
//
// Behind a load balancer, each broker sees only a part of the receives. When those are few, brokers that
// each took the leaders in turn would all pass over the same one for a long time.
func (d *Dispatcher) survey(ctx context.Context, key Key, leaders []topology.Ordinal) {
	overdue := d.backlogs.overdue(key, leaders)
	if len(overdue) < 2 {
		return
	}
	overdue = overdue[:min(len(overdue), maxSurveyed)]
	ended := make(chan struct{}, len(overdue))
	for _, leader := range overdue {
		d.cfg.Start(func(ctx context.Context) {
			d.learnTurn(ctx, key, leader)
			ended <- struct{}{}
		})
	}

	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	for range overdue {
		select {
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Dispatcher) learnTurn(ctx context.Context, key Key, leader topology.Ordinal) {
	result, err := d.lines.probe(ctx, leader, probeRequest{Key: key, Want: 1})
	switch {
	case err != nil: // a call for leases repairs or reports it
	case result.Ready == 0:
		d.backlogs.recordTurn(key, leader, time.Now())
	case result.SinceTurn > 0:
		d.backlogs.recordTurn(key, leader, time.Now().Add(-result.SinceTurn))
	}
}
