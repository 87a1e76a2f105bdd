package node

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// accountsEndCall has no request body and returns an accountsEnd.
const accountsEndCall = "accounts/end"

const accountsEndTimeout = 2 * time.Second

// accountsEnd describes a broker's copy of the accounts log.
type accountsEnd struct {
	End           topology.Offset  `json:"end"`
	HighWatermark topology.Offset  `json:"highWatermark"`
	Leads         topology.Version `json:"leads,omitempty"` // under a valid lease
}

func (c cluster) accountsEnd() accountsEnd {
	log := topology.AccountsTopic.Log(0)
	e := accountsEnd{End: c.n.store.Info(log).End}
	if version, err := c.Serve(topology.AccountsTopic.PartitionToken(0)); err == nil {
		e.Leads, e.HighWatermark = version, consumedLogs{ledLogs{c.n.store, c.n}}.HighWatermark(log)
	}
	return e
}

func (c cluster) handleAccountsEnd(context.Context, topology.Ordinal, []byte) ([]byte, error) {
	return json.Marshal(c.accountsEnd())
}

// AccountsQuorum implements kafka.Cluster.
func (c cluster) AccountsQuorum(ctx context.Context) (kafka.Quorum, error) {
	ctx, cancel := context.WithTimeout(ctx, accountsEndTimeout)
	defer cancel()
	route, _ := c.Route(topology.AccountsTopic.PartitionToken(0))
	g := route.Generation
	ends := make([]*accountsEnd, len(g.Replicas))
	var calls sync.WaitGroup
	for i, r := range g.Replicas {
		calls.Go(func() {
			var e accountsEnd
			if r.Ordinal == c.n.members.Self() {
				ends[i] = new(c.accountsEnd())
			} else if c.callJSON(ctx, r.Ordinal, accountsEndCall, nil, &e) == nil {
				ends[i] = &e
			}
		})
	}
	calls.Wait()
	q := kafka.Quorum{Generation: g, Ends: map[topology.Ordinal]topology.Offset{}}
	err := fmt.Errorf("%w: the range of the accounts log has no confirmed leader", topology.ErrUnavailable)
	for i, e := range ends {
		if e == nil {
			continue
		}
		if q.Ends[g.Replicas[i].Ordinal] = e.End; e.Leads == g.Version {
			q.HighWatermark, err = e.HighWatermark, nil
		}
	}
	return q, err
}
