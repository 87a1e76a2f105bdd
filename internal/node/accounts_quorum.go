package node

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

const accountsEndTimeout = 2 * time.Second

// accountsEnd describes a broker's copy of the accounts log.
type accountsEnd struct {
	End           topology.Offset  `json:"end"`
	HighWatermark topology.Offset  `json:"highWatermark"`
	Leads         topology.Version `json:"leads,omitempty"` // under a valid lease
}

func (c cluster) accountsEnd(context.Context, *struct{}) (accountsEnd, error) {
	log := topology.AccountsTopic.Log(0)
	e := accountsEnd{End: c.n.store.Info(log).End}
	if version, err := c.Serve(topology.AccountsTopic.PartitionToken(0)); err == nil {
		e.Leads, e.HighWatermark = version, c.n.logs.Consumed().HighWatermark(log)
	}
	return e, nil
}

// AccountsQuorum implements kafka.Cluster.
func (c cluster) AccountsQuorum(ctx context.Context) (kafka.Quorum, error) {
	ctx, cancel := context.WithTimeout(ctx, accountsEndTimeout)
	defer cancel()
	route, _ := c.Route(topology.AccountsTopic.PartitionToken(0))
	g := route.Generation
	var replicas []topology.Ordinal
	for _, r := range g.Replicas {
		replicas = append(replicas, r.Ordinal)
	}
	q := kafka.Quorum{Generation: g, Ends: map[topology.Ordinal]topology.Offset{}}
	err := fmt.Errorf("%w: the range of the accounts log has no confirmed leader", topology.ErrUnavailable)
	for _, r := range c.n.accountsEnd.AtEach(ctx, replicas, nil) {
		if r.Err != nil {
			continue
		}
		if q.Ends[r.Broker] = r.Value.End; r.Value.Leads == g.Version {
			q.HighWatermark, err = r.Value.HighWatermark, nil
		}
	}
	return q, err
}
