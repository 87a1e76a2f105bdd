package node

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// errStalledShutdown means that components are still blocked in disk calls. The process must exit.
var errStalledShutdown = errors.New("shutdown abandoned because the disk does not respond; the next start recovers as after a crash")

// runGate keeps clients out while this broker is withdrawn (O22).
func (n *node) runGate(ctx context.Context) error {
	for {
		changed := n.health.Changed()
		if err := n.health.CheckServing(); err != nil {
			n.listeners.gate.Close(err)
		} else {
			n.listeners.gate.Open()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *node) diskStalled() bool {
	return n.health.Assessment().Impaired[n.members.Self()].Cause == topology.CauseDiskStalled
}

// stallLimit is how long a stopping broker waits for a stalled disk. One that is decommissioning may
// hold the only copy of some records.
func (n *node) stallLimit() time.Duration {
	if n.members.IsRemoved() {
		return max(n.cfg.ShutdownTimeout, n.cfg.DrainTimeout)
	}
	return n.cfg.ShutdownTimeout
}

// abandonIfStalled returns the result of run. A disk call cannot be canceled, so once ctx has ended
// it gives up on run if a disk probe takes longer than limit. It cannot rely on the health monitor,
// which stops before the store does.
func abandonIfStalled(ctx context.Context, run, probe func() error, limit func() time.Duration) error {
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = run()
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	for !wait.For(done, time.Second) {
		probed := make(chan struct{})
		go func() {
			defer close(probed)
			_ = probe() // a disk that returns errors does not block the shutdown
		}()
		if !wait.For(probed, limit()) {
			return errStalledShutdown
		}
	}
	return err
}
