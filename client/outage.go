package client

import (
	"log/slog"
	"time"
)

const (
	outageGrace    = 10 * time.Second // longer than a failover
	outageInterval = time.Minute      // between warnings
)

// An outage logs the lasting failure of a loop that retries forever, and so returns no error.
type outage struct {
	log      *slog.Logger
	failures int       // consecutive
	warnAt   time.Time // a failure from then on is logged
}

func (o *outage) failed(err error) {
	now := time.Now()
	if o.failures == 0 {
		o.warnAt = now.Add(outageGrace)
	}
	o.failures++
	if now.After(o.warnAt) {
		o.log.Warn("requests keep failing; will retry", "failures", o.failures, "error", err)
		o.warnAt = now.Add(outageInterval)
	}
}

func (o *outage) reset() { o.failures = 0 }
