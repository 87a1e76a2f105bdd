package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// errStalledShutdown means that components are still blocked in disk calls. The process must exit.
var errStalledShutdown = errors.New("shutdown abandoned because the disk does not respond; the next start recovers as after a crash")

// runGates keeps clients out while this broker is withdrawn (O22).
//
// It also disconnects the Kafka clients once when the broker is impaired and has lost its last range.
// Responses on a Kafka connection are ordered, so a write that waits here for its timeout would hold
// up the client's request for the new leaders.
func (n *node) runGates(ctx context.Context) error {
	wasSidelined := false
	for {
		healthChanged := n.health.Changed()
		routesChanged := n.owner.Changed()

		err := n.health.CheckServing()
		for _, gate := range []*httpd.Gate{&n.listeners.gate, &n.listeners.kafkaGate} {
			if err != nil {
				gate.Close(err)
			} else {
				gate.Open()
			}
		}
		sidelined := n.isSidelined()
		if sidelined && !wasSidelined {
			n.listeners.kafkaGate.Evict()
		}
		wasSidelined = sidelined

		select {
		case <-healthChanged:
		case <-routesChanged:
		case <-ctx.Done():
			return nil
		}
	}
}

// isSidelined reports whether this broker is impaired and leads no range.
func (n *node) isSidelined() bool {
	self := n.members.Self()
	if _, impaired := n.health.Assessment().Impaired[self]; !impaired {
		return false
	}
	return !slices.ContainsFunc(n.owner.Routes(), func(r ownership.Route) bool { return r.Generation.Leader == self })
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
