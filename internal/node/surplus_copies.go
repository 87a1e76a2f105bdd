package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// holdsCall names the peer call that takes a holdsRequest and returns one bool for each log.
	holdsCall    = "cluster/holds"
	holdsTimeout = 10 * time.Second
	holdsLogs    = 500 // per call
)

// holdsRequest asks a replica of an open generation whether it has every record below these ends.
type holdsRequest struct {
	Generation topology.GenerationID `json:"generation"`
	Logs       []topology.LogEnd     `json:"logs"`
}

// surplusCopies deletes the logs of ranges that have moved to other brokers (P6).
//
// A copy is deleted under generation g only if all three replicas of g have confirmed theirs while
// g was their latest generation. They can delete those only under a later generation, so brokers
// never delete copies on the strength of each other's.
type surplusCopies struct {
	self  topology.Ordinal
	store *data.Store
	open  func(token.Token) (topology.Generation, bool) // the open generation of a token
	call  func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
	log   zerolog.Logger

	unlessReplica func(context.Context, token.Token, func() bool) bool // see replication.Runner
	complete      func(topology.LogID, topology.Offset) bool           // likewise

	// mu keeps a broker that becomes a replica again from confirming a copy that it is deleting.
	mu sync.RWMutex
}

func (n *node) makeSurplusCopies() {
	n.surplus = &surplusCopies{
		self: n.members.Self(), store: n.store, open: history{n.owner}.Leader, call: cluster{n}.Call, log: n.log,
		unlessReplica: n.replica.UnlessReplica, complete: n.replica.Complete,
	}
	n.gossip.HandleCall(holdsCall, n.surplus.handle)
}

func (c *surplusCopies) isOpen(id topology.GenerationID) bool {
	g, ok := c.open(id.Start)
	return ok && g.ID() == id
}

// handle serves holdsCall.
func (c *surplusCopies) handle(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var req holdsRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	open, holds := c.isOpen(req.Generation), make([]bool, len(req.Logs))
	for i, l := range req.Logs {
		holds[i] = open && c.store.HighWatermark(l.Log) >= l.End && c.complete(l.Log, l.End)
	}
	return json.Marshal(holds)
}

// drop deletes the surplus copies of the topics. Unconfirmed copies remain for the next pass.
func (c *surplusCopies) drop(ctx context.Context, topics []topology.Topic) {
	surplus := map[topology.GenerationID][]topology.LogEnd{}
	generations := map[topology.GenerationID]topology.Generation{}
	for _, t := range topics {
		for p := range topology.Partition(t.Partitions) {
			g, ok := c.open(t.PartitionToken(p))
			if _, replica := g.Replica(c.self); !ok || replica || len(g.Replicas) < placement.ReplicationFactor {
				continue
			}
			if info := c.store.Info(t.Log(p)); info.End > info.Start && info.Bytes > 0 {
				generations[g.ID()] = g
				surplus[g.ID()] = append(surplus[g.ID()], topology.LogEnd{Log: t.Log(p), Layout: t.Layout(), End: info.End})
			}
		}
	}
	for id, g := range generations {
		for logs := range slices.Chunk(surplus[id], holdsLogs) {
			logs, err := c.confirmed(ctx, &g, logs)
			if err != nil {
				c.log.Debug().Err(err).Int64("token", int64(id.Start)).Msg("keeping the logs of a former replica")
				break
			}
			for _, l := range logs {
				for more := true; more && ctx.Err() == nil; {
					more = c.unlessReplica(ctx, l.Token(), func() bool { return c.discard(id, l) })
				}
			}
		}
	}
}

// confirmed returns the logs that every replica of g stores.
func (c *surplusCopies) confirmed(ctx context.Context, g *topology.Generation, logs []topology.LogEnd) ([]topology.LogEnd, error) {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()
	for _, r := range g.Replicas {
		body, err := json.Marshal(holdsRequest{g.ID(), logs})
		if err != nil {
			return nil, err
		}
		if body, err = c.call(ctx, r.Ordinal, holdsCall, body); err != nil {
			return nil, err
		}
		var holds []bool
		if json.Unmarshal(body, &holds) != nil || len(holds) != len(logs) {
			return nil, fmt.Errorf("malformed response from broker %d", r.Ordinal)
		}
		var held []topology.LogEnd
		for i, l := range logs {
			if holds[i] {
				held = append(held, l)
			}
		}
		logs = held
	}
	return logs, nil
}

// discard deletes one segment of a log that was confirmed under id, and reports whether to continue.
func (c *surplusCopies) discard(id topology.GenerationID, l topology.LogEnd) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isOpen(id) {
		return false
	}
	more, err := c.store.Discard(l.Log, l.End)
	if err != nil {
		c.log.Warn().Err(err).Msg("failed to delete the log of a former replica")
	} else if !more {
		c.log.Info().Stringer("topic", l.Log.Topic).Int32("partition", int32(l.Log.Partition)).Msg("deleted the log of a former replica")
	}
	return more
}
