package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	holdsTimeout = 10 * time.Second
	holdsLogs    = 500 // per call
)

// holdsRequest asks a replica of an open generation whether it has every record from the Start
// to the End of these logs.
type holdsRequest struct {
	Generation topology.GenerationID `json:"generation"`
	Logs       []topology.LogEnd     `json:"logs"`
}

// SurplusCopies deletes the logs of ranges that have moved to other brokers (P6). It deletes a
// segment at a time from the end, which repair copies first, so space is freed throughout a copy.
//
// A copy is deleted under generation g only if all three replicas of g have confirmed theirs while
// g was their latest generation. They can delete those only under a later generation, so brokers
// never delete copies on the strength of each other's.
type SurplusCopies struct {
	Self   topology.Ordinal
	Store  *data.Store
	Open   func(token.Token) (topology.Generation, bool) // the open generation of a token
	Logger zerolog.Logger

	UnlessReplica func(context.Context, token.Token, func() bool) bool // see replication.Runner
	Complete      func(topology.LogID, data.OffsetRange) bool          // likewise

	holds call.Call[holdsRequest, []bool]

	// mu keeps a broker that becomes a replica again from confirming a copy that it is deleting.
	mu sync.RWMutex
}

// Register adds the call by which a former replica asks this broker about its copies.
func (c *SurplusCopies) Register(calls *call.Set) {
	c.holds = call.New(calls, "cluster/holds", c.holdsLocal)
}

func (c *SurplusCopies) isOpen(id topology.GenerationID) bool {
	g, ok := c.Open(id.Start)
	return ok && g.ID() == id
}

// holdsLocal returns one result for each log of req.
func (c *SurplusCopies) holdsLocal(ctx context.Context, req holdsRequest) ([]bool, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	open, holds := c.isOpen(req.Generation), make([]bool, len(req.Logs))
	for i, l := range req.Logs {
		holds[i] = open && c.Store.HighWatermark(l.Log) >= l.End && c.Complete(l.Log, offsetsOf(l))
	}
	return holds, nil
}

func offsetsOf(l topology.LogEnd) data.OffsetRange { return data.OffsetRange{From: l.Start, To: l.End} }

// Drop deletes the surplus copies of the topics. Unconfirmed copies remain for the next pass.
func (c *SurplusCopies) Drop(ctx context.Context, topics []topology.Topic) {
	surplus := map[topology.GenerationID][]topology.LogEnd{}
	generations := map[topology.GenerationID]topology.Generation{}
	for _, t := range topics {
		for p := range topology.Partition(t.Partitions) {
			g, ok := c.Open(t.PartitionToken(p))
			if _, replica := g.Replica(c.Self); !ok || replica || len(g.Replicas) < placement.ReplicationFactor {
				continue
			}
			if info := c.Store.Info(t.Log(p)); info.End > info.Start && info.Bytes > 0 {
				generations[g.ID()] = g
				surplus[g.ID()] = append(surplus[g.ID()], topology.LogEnd{Log: t.Log(p), Layout: t.Layout()})
			}
		}
	}
	for id, g := range generations {
		for logs := range slices.Chunk(surplus[id], holdsLogs) {
			err := c.dropConfirmed(ctx, &g, logs)
			if err != nil {
				c.Logger.Debug().Err(err).Int64("token", int64(id.Start)).Msg("keeping the logs of a former replica")
				break
			}
		}
	}
}

// dropConfirmed deletes the last segments of the logs for as long as the replicas of g confirm them.
func (c *SurplusCopies) dropConfirmed(ctx context.Context, g *topology.Generation, logs []topology.LogEnd) error {
	for len(logs) > 0 && ctx.Err() == nil {
		var segments []topology.LogEnd
		for _, l := range logs {
			last, err := c.Store.LastSegment(l.Log)
			if err != nil {
				c.Logger.Warn().Err(err).Msg("failed to delete the log of a former replica")
				continue
			}
			l.Start, l.End = last.From, last.To
			segments = append(segments, l)
		}
		segments, err := c.confirmed(ctx, g, segments)
		if err != nil {
			return err
		}
		logs = nil
		for _, l := range segments {
			more := c.UnlessReplica(ctx, l.Token(), func() bool { return c.discard(g.ID(), l) })
			if more {
				logs = append(logs, l)
			}
		}
	}
	return nil
}

// confirmed returns the logs that every replica of g stores.
func (c *SurplusCopies) confirmed(ctx context.Context, g *topology.Generation, logs []topology.LogEnd) ([]topology.LogEnd, error) {
	ctx, cancel := context.WithTimeout(ctx, holdsTimeout)
	defer cancel()
	for _, r := range g.Replicas {
		holds, err := c.holds.At(ctx, r.Ordinal, holdsRequest{g.ID(), logs})
		if err != nil {
			return nil, err
		}
		if len(holds) != len(logs) {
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
func (c *SurplusCopies) discard(id topology.GenerationID, l topology.LogEnd) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isOpen(id) {
		return false
	}
	more, err := c.Store.Discard(l.Log, offsetsOf(l))
	if err != nil {
		c.Logger.Warn().Err(err).Msg("failed to delete the log of a former replica")
	} else if !more {
		c.Logger.Info().Stringer("topic", l.Log.Topic).Int32("partition", int32(l.Log.Partition)).Msg("deleted the log of a former replica")
	}
	return more
}
