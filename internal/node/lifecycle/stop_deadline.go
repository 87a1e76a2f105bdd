package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/conf"
)

// The least time that a pod gets to wait for a quorum, and then to shut down.
const (
	minQuorumWait   = 10 * time.Minute
	minShutdownTime = time.Minute
)

// ErrStopDeadline means that the broker is still running. The process must exit.
var ErrStopDeadline = errors.New("shutdown abandoned")

// StopDeadline ends the shutdown of a pod that hangs.
//
// A pod has one grace period for both a restart and a drain, and its liveness probe ends with the stop
// signal. The grace period must cover the longest drain, so the kubelet cannot bound a restart.
type StopDeadline struct {
	limit    time.Duration // 0 outside a StatefulSet, where the supervisor sets the limit
	extended chan struct{}
}

// NewStopDeadline returns a deadline that allows for every wait that the settings ask for.
func NewStopDeadline(s *conf.Settings) *StopDeadline {
	d := &StopDeadline{extended: make(chan struct{}, 1)}
	if s.StatefulSet != "" {
		quorumWait := max(minQuorumWait, s.ShutdownQuorumTimeout)
		shutdown := max(minShutdownTime, s.ShutdownDelay+s.ShutdownTimeout)
		d.limit = quorumWait + shutdown
	}
	return d
}

// Extend restarts the deadline. A broker calls it for as long as others may be copying from it.
func (d *StopDeadline) Extend() { wait.Signal(d.extended) }

// Enforce returns the result of run, or ErrStopDeadline if run outlasts ctx by the limit.
func (d *StopDeadline) Enforce(ctx context.Context, run func() error) error {
	if d.limit == 0 {
		return run()
	}
	result := make(chan error, 1)
	go func() { result <- run() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	for {
		select {
		case err := <-result:
			return err
		case <-d.extended:
		case <-time.After(d.limit):
			return fmt.Errorf("%w after %s; keep the volume, from which the next start recovers as after a crash", ErrStopDeadline, d.limit)
		}
	}
}
