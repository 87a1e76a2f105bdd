package console

import (
	"time"

	"github.com/skeinmq/skein/internal/fair"
)

const (
	stepCPUPercent = 100 // a step of a search keeps one processor busy
	stepWait       = 10 * time.Second
)

// NewSearchPool returns the pool for Config.Searches. One principal may use half of the processors.
func NewSearchPool(processors int) *fair.Pool {
	return fair.NewPool("search_cpu_percent", int64(max(1, processors/2))*stepCPUPercent)
}

// admitStep waits until the caller may run one step of a search. A principal without a running step
// may exceed the limit, so another's searches cannot keep it out. That step is then charged in full,
// which uses up the reserve: on two processors, at most two principals search at a time.
func admitStep(r *request) (fair.Lease, error) {
	lease := r.Searches.Lease(r.Caller.Principal)
	err := lease.Admit(r.ctx, stepCPUPercent, stepWait)
	if err == nil {
		lease.Resize(stepCPUPercent)
	}
	return lease, err
}
