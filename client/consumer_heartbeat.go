package client

import (
	"context"
	"net/http"
	"net/url"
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
		// Release 0.1.0 has no heartbeats, and a proxy may not pass them on.
		if k.sinceResponse() < minSessionTimeout/3 {
			return nil
		}
		return k.register(ctx, anySeed)
	case err != nil:
		return err
	}
	k.noteResponse()
	hash := res.header.Get("Skein-Assignment")
	if k.assignment.Load() == hash || k.postponesHandover(ctx) {
		return nil
	}
	k.assignment.Store(hash)
	trySend(k.rebalance, anySeed)
	return nil
}

// postponesHandover reports whether the member should return all that it has fetched before it
// looks at a new assignment. It asks the broker, because the first check may still be to come.
func (k *Consumer) postponesHandover(ctx context.Context) bool {
	if k.cfg.Commit == AutoCommit {
		return false
	}
	var ids []string
	k.mu.Lock()
	for _, s := range k.sources {
		ids = append(ids, s.unprocessedResponses(0)...)
	}
	k.mu.Unlock()
	if len(ids) == 0 {
		return false
	}
	k.c.isRevoked(ctx, anySeed, k.cfg.ID, ids[0])
	return k.avoidsReset()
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

// checkResponses discards the source's unreturned records if a broker has revoked some of them.
func (s *source) checkResponses(ctx context.Context) {
	k := s.k
	k.mu.Lock()
	ids := s.unprocessedResponses(heartbeatInterval / 2)
	k.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, 2*heartbeatInterval) // the next poll waits for this
	defer cancel()
	for _, id := range ids {
		to, _ := s.target(ctx) // anySeed after an error
		revoked := k.c.isRevoked(ctx, to, k.cfg.ID, id)
		if revoked {
			k.mu.Lock()
			s.discard()
			k.mu.Unlock()
			return
		}
	}
}

// unprocessedResponses returns the IDs of those that have at least the given age. The caller holds
// Consumer.mu.
func (s *source) unprocessedResponses(minAge time.Duration) (ids []string) {
	for _, o := range s.origins {
		for _, pending := range o.pending {
			if pending.unprocessed > 0 && !pending.discarded && time.Since(pending.received) >= minAge {
				ids = append(ids, pending.id)
			}
		}
	}
	return ids
}

// isRevoked reports whether a broker confirms that records of a response can no longer be committed.
// Brokers up to release 0.5.0 reject the question.
func (c *Client) isRevoked(ctx context.Context, to target, consumerID, pollID string) bool {
	res, err := c.send(ctx, to, commitCall(consumerID, pollID, map[string]bool{"check": true}))
	c.learnReleaseSupport(err)
	if err != nil {
		return isStatus(err, http.StatusConflict)
	}
	return res.header.Get("Skein-Refused") != ""
}

func commitCall(consumerID, pollID string, body any) *call {
	request := jsonCall(http.MethodPost, "/v1/consumer/commit", body)
	request.query = url.Values{"consumerId": {consumerID}, "ack": {pollID}}
	request.timeout = commitAttemptTimeout
	return request
}
