package client

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// A member that is busy with a response does not poll. It learns of changes in two other ways:
//
//   - A heartbeat returns the hash of its assignment, which every broker knows.
//   - Only the broker that delivered a response knows that a seek or a leader change has revoked it.
//     A waiting source therefore checks its unprocessed responses there.
const heartbeatInterval = time.Second

// keepAlive sends heartbeats while no poll responses arrive, until ctx ends.
func (k *Consumer) keepAlive(ctx context.Context) {
	for pause(ctx, heartbeatInterval) == nil {
		if k.sinceResponse() < heartbeatInterval/2 {
			continue
		}
		err := k.heartbeat(ctx)
		if k.isFatal(err) {
			k.fail(err)
			return
		}
	}
}

func (k *Consumer) heartbeat(ctx context.Context) error {
	res, err := k.c.send(ctx, anySeed, heartbeatCall(k.cfg.ID))
	switch {
	case isStatus(err, http.StatusConflict): // the session has expired
		k.discardAll()
		return k.register(ctx, anySeed)
	case isStatus(err, http.StatusNotFound), isStatus(err, http.StatusMethodNotAllowed), isDenied(err):
		// A proxy may not pass heartbeats on.
		if k.sinceResponse() < minSessionTimeout/3 {
			return nil
		}
		return k.register(ctx, anySeed)
	case err != nil:
		return err
	}
	k.noteResponse()
	hash := res.header.Get("Skein-Assignment")
	if k.assignment.Load() == hash {
		return nil
	}
	k.assignment.Store(hash)
	trySend(k.rebalance, anySeed)
	return nil
}

func heartbeatCall(consumerID string) *call {
	return &call{
		method: http.MethodPost, path: "/v1/consumer/heartbeat", query: url.Values{"consumerId": {consumerID}},
		timeout: attemptTimeout, retried: true,
	}
}

// noteResponse records that a broker has just renewed the session.
func (k *Consumer) noteResponse() { k.lastResponse.Store(int64(time.Since(k.started))) }

func (k *Consumer) sinceResponse() time.Duration {
	return time.Since(k.started) - time.Duration(k.lastResponse.Load())
}

// maxChecks bounds the checks of a source in each heartbeatInterval.
const maxChecks = 8

// checkResponses drops the source's unreturned records if a broker has revoked some of them.
func (s *source) checkResponses(ctx context.Context) {
	k := s.k
	k.mu.Lock()
	open := slices.DeleteFunc(s.oldestResponses(), func(pending *pendingResponse) bool {
		return pending.discarded || time.Since(pending.received) < heartbeatInterval/2
	})
	slices.SortStableFunc(open, func(a, b *pendingResponse) int { return a.checkedAt.Compare(b.checkedAt) })
	k.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, 2*heartbeatInterval) // the next poll waits for this
	defer cancel()
	for _, pending := range open[:min(len(open), maxChecks)] {
		to, _ := s.target(ctx) // anySeed after an error
		revoked, err := k.c.revokedPartitions(ctx, to, k.cfg.ID, pending.id)
		k.mu.Lock()
		pending.checkedAt = time.Now()
		mustDiscard := isStatus(err, http.StatusConflict) || !k.dropRevoked(pending, revoked)
		if mustDiscard {
			s.discard()
		}
		k.mu.Unlock()
		if mustDiscard {
			return
		}
	}
	s.freeMemory()
}

// oldestResponses leaves out the unprocessed responses that only continue partitions of earlier ones. A
// broker revokes all responses of a partition together. The caller holds Consumer.mu.
func (s *source) oldestResponses() []*pendingResponse {
	type run struct {
		origin    *origin
		partition *partitionState
	}
	seen := map[run]bool{}
	return slices.DeleteFunc(s.unprocessedResponses(), func(pending *pendingResponse) bool {
		onlyContinues := pending.decoded
		for _, sp := range pending.spans {
			if sp.unprocessed == 0 {
				continue
			}
			at := run{pending.origin, sp.partition}
			onlyContinues = onlyContinues && seen[at]
			seen[at] = !sp.shortened // a check no longer reports a released span
		}
		return onlyContinues
	})
}

// dropRevoked drops the unreturned records of the named partitions, so that concurrent calls on others
// are not disturbed. It reports false if the whole source must be discarded instead. The caller holds mu.
func (k *Consumer) dropRevoked(pending *pendingResponse, names []string) bool {
	if len(names) == 0 {
		return true
	}
	if !k.hasHandler() || !pending.decoded {
		return false
	}
	for i := range pending.spans {
		sp := &pending.spans[i]
		if sp.unprocessed == 0 || !slices.Contains(names, sp.partition.String()) {
			continue
		}
		if sp.retry || sp.partition.origin != pending.origin {
			return false
		}
		k.giveBack(sp.partition)
	}
	return true
}

// unprocessedResponses returns the pending responses that have unprocessed records. The caller holds
// Consumer.mu.
func (s *source) unprocessedResponses() (list []*pendingResponse) {
	for _, o := range s.origins {
		for _, pending := range o.pending {
			if pending.unprocessed > 0 {
				list = append(list, pending)
			}
		}
	}
	return list
}

// isRevoked reports whether a broker confirms that records of a response can no longer be committed.
func (c *Client) isRevoked(ctx context.Context, to target, consumerID, pollID string) bool {
	revoked, err := c.revokedPartitions(ctx, to, consumerID, pollID)
	return len(revoked) > 0 || isStatus(err, http.StatusConflict)
}

// revokedPartitions names the partitions of a response that can no longer be committed. Status 409 means
// that any may be affected.
func (c *Client) revokedPartitions(ctx context.Context, to target, consumerID, pollID string) ([]string, error) {
	res, err := c.send(ctx, to, commitCall(consumerID, pollID, map[string]bool{"check": true}))
	if refused := rejectionIn(err).refused; len(refused) > 0 {
		return refused, nil
	}
	if err != nil {
		return nil, err
	}
	return res.header.Values("Skein-Refused"), nil
}

func commitCall(consumerID, pollID string, body any) *call {
	request := jsonCall(http.MethodPost, "/v1/consumer/commit", body)
	request.query = url.Values{"consumerId": {consumerID}, "ack": {pollID}}
	request.timeout = commitAttemptTimeout
	return request
}
