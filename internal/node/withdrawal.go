package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// errStalledShutdown means that components are still blocked in disk calls. The process must exit.
var errStalledShutdown = errors.New("shutdown abandoned because the disk does not respond; the next start recovers as after a crash")

// runGates keeps clients out while this broker is withdrawn (O22).
//
// It also disconnects the Kafka clients at each stage of an impaired broker's replacement. Responses on
// a Kafka connection are ordered, so a write that waits here for its timeout would hold up the client's
// request for the new leaders.
func (n *node) runGates(ctx context.Context) error {
	previous := notReplaced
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
		stage := replacementStageOf(n.members.Self(), n.health.Assessment(), n.owner.Routes())
		if stage > previous {
			n.listeners.kafkaGate.Evict()
		}
		previous = stage

		select {
		case <-healthChanged:
		case <-routesChanged:
		case <-ctx.Done():
			return nil
		}
	}
}

// replacementStage is how far an impaired broker knows its followers to have taken over.
type replacementStage int

const (
	notReplaced   replacementStage = iota
	beingReplaced                  // they take over at once, but it may learn that only seconds later
	replaced                       // it leads no range
)

func replacementStageOf(self topology.Ordinal, a health.Assessment, routes []ownership.Route) replacementStage {
	impairment, impaired := a.Impaired[self]
	leads := func(r ownership.Route) bool { return r.Generation.Leader == self }
	switch {
	case !impaired:
		return notReplaced
	case !slices.ContainsFunc(routes, leads):
		return replaced
	case impairment.Cause == topology.CauseDiskStalled:
		return notReplaced // it withdraws if another broker can do better
	}
	return beingReplaced
}

func (n *cluster) diskStalled() bool {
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
