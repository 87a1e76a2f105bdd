package node

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// logFirstCall carries a topology.LogID and returns the start of the receiver's copy.
const logFirstCall = "logs/first"

// logFirstTimeout limits the wait for one replica, so that a hung one leaves time to ask the next.
const logFirstTimeout = 500 * time.Millisecond

// Confirm returns nil if this broker leads the range that contains start, and has every write that
// was acknowledged before since (P12).
func (c cluster) Confirm(ctx context.Context, start token.Token, since time.Time) error {
	return c.n.replica.Confirm(ctx, start, since)
}

// LogStart implements consuming.Quorum. A requested start is on a majority (P9), so any majority
// knows it. Stopped replicas are excused, which keeps the records of a last survivor readable.
func (c cluster) LogStart(ctx context.Context, log topology.LogID, start token.Token) (topology.Offset, error) {
	route, known := c.n.owner.Route(start)
	replicas := route.Generation.Replicas
	missing := topology.Majority(len(replicas))
	if _, ok := route.Generation.Replica(c.n.members.Self()); ok {
		missing--
	}
	var highest topology.Offset
	stopped := 0
	for _, r := range replicas {
		if missing == 0 || r.Ordinal == c.n.members.Self() {
			continue
		}
		if first, err := c.logStartAt(ctx, r.Ordinal, log); err == nil {
			highest, missing = max(highest, first), missing-1
		} else if c.n.gossip.IsHostStopped(r.Ordinal) {
			stopped++
		}
	}
	if !known || missing > stopped {
		return 0, fmt.Errorf("%w: this broker cannot reach a quorum of the partition's replicas", topology.ErrUnavailable)
	}
	return highest, nil
}

func (c cluster) logStartAt(ctx context.Context, o topology.Ordinal, log topology.LogID) (first topology.Offset, _ error) {
	switch peer, up := c.n.gossip.Peer(o); {
	case !up:
		return 0, topology.ErrUnavailable
	case peer.Levels.Supported < topology.Level4: // it lacks the call
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, logFirstTimeout)
	defer cancel()
	err := c.callJSON(ctx, o, logFirstCall, log, &first)
	return first, err
}

func (c cluster) handleLogFirst(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var log topology.LogID
	if err := json.Unmarshal(body, &log); err != nil {
		return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
	}
	return json.Marshal(c.n.clientLogs().Info(log).Start)
}

func (c cluster) callJSON(ctx context.Context, to topology.Ordinal, name string, request, response any) error {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = c.Call(ctx, to, name, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}
