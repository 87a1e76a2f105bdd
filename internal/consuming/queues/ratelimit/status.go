package ratelimit

import "github.com/skeinmq/skein/internal/core/topology"

// LimitStatus accounts for a queue's rate in the status of a partition. isLimiting is from Gate.IsLimiting.
func LimitStatus(p *topology.QueuePartition, rate topology.Rate, isLimiting bool) {
	jobsWait := p.Runnable > p.Leased
	if !isLimiting || !jobsWait {
		LimitRunnable(&p.QueueCounts, rate)
		return
	}
	// More workers would not help. One job stays runnable, so that an autoscaler keeps a worker for it.
	p.Runnable = p.Leased + 1
	if p.Limit == "" {
		p.Limit = topology.LimitRate
	}
}

// LimitRunnable lowers c.Runnable to what a rate may allow. The number of workers that a rate keeps busy is
// unknown, so an autoscaler must approach it in steps. A step is a burst, or the running jobs if those are
// more: autoscalers ignore small changes, and their target may exceed a worker's concurrency.
func LimitRunnable(c *topology.QueueCounts, rate topology.Rate) {
	if rate.IsZero() {
		return
	}
	step := max(int64(Burst(rate)), c.Leased)
	c.Runnable = min(c.Runnable, c.Leased+step)
}
