package topics

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// releaseRequest asks which of these tombstones a broker no longer needs. The response lists them.
type releaseRequest struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"` // of the leader's view, which the broker must share
	IDs       []uuid.UUID        `json:"ids"`
}

// maxReleaseIDs limits the size of one call.
const maxReleaseIDs = 4096

// releasedByAll returns the tombstones of r that no broker needs. All members must respond.
func (c *Catalogue) releasedByAll(ctx context.Context, r releaseRequest) (map[uuid.UUID]bool, error) {
	var peers []topology.Ordinal
	if !c.alone() {
		peers = c.cfg.Peers.Live()
		members := slices.DeleteFunc(slices.Clone(peers), func(o topology.Ordinal) bool { return int(o) >= c.cfg.Brokers() })
		if len(members) < c.cfg.Brokers()-1 {
			return nil, fmt.Errorf("%w: a broker is down", topology.ErrUnavailable)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DigestInterval)
	defer cancel()
	released := map[uuid.UUID]bool{}
	for ids := range slices.Chunk(r.IDs, maxReleaseIDs) {
		ids, err := c.release(ctx, releaseRequest{r.Partition, r.Hash, ids})
		for i := 0; i < len(peers) && err == nil && len(ids) > 0; i++ {
			ids, err = c.releaseAt(ctx, peers[i], releaseRequest{r.Partition, r.Hash, ids})
		}
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			released[id] = true
		}
	}
	return released, nil
}

func (c *Catalogue) releaseAt(ctx context.Context, peer topology.Ordinal, r releaseRequest) (released []uuid.UUID, _ error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	response, err := c.cfg.Peers.Call(ctx, peer, callRelease, body)
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", peer, err)
	}
	err = json.Unmarshal(response, &released)
	return released, err
}

func (c *Catalogue) handleRelease(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var r releaseRequest
	if err := json.Unmarshal(body, &r); err != nil || r.Partition < 0 || int(r.Partition) >= len(c.partitions) {
		return nil, fmt.Errorf("%w tombstone release for partition %d: %v", topology.ErrInvalid, r.Partition, err)
	}
	if !c.loaded.Load() {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errNotLoaded)
	}
	released, err := c.release(ctx, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(released)
}

// release returns the tombstones of r that this broker can do without, now and after a crash. It
// keeps one while late writes or data of the topic may exist, while other state names the topic,
// and if a former member may return with it.
func (c *Catalogue) release(ctx context.Context, r releaseRequest) ([]uuid.UUID, error) {
	if d, err := c.digestOf(ctx, c.partitions[r.Partition]); err != nil {
		return nil, err
	} else if d.Hash != r.Hash {
		return nil, fmt.Errorf("%w: the views of the topics differ", topology.ErrUnavailable)
	}
	keepBefore, err := c.observeMembers()
	if err != nil {
		return nil, err
	}
	released := slices.DeleteFunc(slices.Clone(r.IDs), func(id uuid.UUID) bool {
		e := c.deadEntry(id)
		return e == nil || e.Created.Before(keepBefore) || c.isDropping(id)
	})
	if len(released) == 0 {
		return nil, nil
	}
	inUse, err := c.cfg.Data.InUse(ctx)
	if err != nil {
		return nil, err
	}
	stored := c.withData()
	released = slices.DeleteFunc(released, func(id uuid.UUID) bool {
		return slices.ContainsFunc(topology.WithCompanions(id), func(id uuid.UUID) bool { return inUse[id] || stored[id] })
	})
	return released, c.cfg.KV.Update(true, func(func(key, value []byte), func(key []byte)) {}) // syncs the view
}

// departures bounds what a former member can know. Such a broker may return with its old view at
// any time, and cannot be asked. It knows only topics that were created before it left, so those
// keep their tombstones. A broker without a stored record assumes a departure when it starts.
type departures struct {
	mu     sync.Mutex
	record departureRecord
	stored bool
}

type departureRecord struct {
	KeepBefore time.Time `json:"keepBefore"`
	Brokers    int       `json:"brokers"` // the cluster's size when last observed
}

// clockMargin allows for the time between observations, and for the clock of the broker that sets
// a topic's creation time.
const clockMargin = time.Minute

func (c *Catalogue) loadDepartures() error {
	d := &c.departures
	d.mu.Lock()
	defer d.mu.Unlock()
	d.record = departureRecord{KeepBefore: c.now(), Brokers: c.cfg.Brokers()}
	value, err := c.cfg.KV.Get([]byte(departuresKey))
	if d.stored = value != nil; d.stored {
		err = json.Unmarshal(value, &d.record)
	}
	if err != nil {
		return fmt.Errorf("read the record of former members: %w", err)
	}
	return nil
}

// observeMembers records a broker that is leaving or has left, and returns the creation time below
// which tombstones are permanent.
func (c *Catalogue) observeMembers() (keepBefore time.Time, _ error) {
	d := &c.departures
	d.mu.Lock()
	defer d.mu.Unlock()
	size, now := c.cfg.Brokers(), c.now()
	leaving := size < d.record.Brokers ||
		!c.alone() && slices.ContainsFunc(c.cfg.Peers.Live(), func(o topology.Ordinal) bool { return int(o) >= size })
	if leaving && d.record.KeepBefore.Before(now.Add(clockMargin)) {
		d.record.KeepBefore, d.stored = now.Add(2*clockMargin), false
	}
	if size != d.record.Brokers {
		d.record.Brokers, d.stored = size, false
	}
	// After a rollback, an older release would not keep the record current.
	if d.stored || c.cfg.FeatureLevel() < topology.Level4 {
		return d.record.KeepBefore, nil
	}
	value, err := json.Marshal(d.record)
	if err == nil {
		err = c.cfg.KV.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put([]byte(departuresKey), value) })
	}
	d.stored = err == nil
	return d.record.KeepBefore, err
}

// watchMembers is observeMembers for Run. After a failure, release fails until the record is stored.
func (c *Catalogue) watchMembers() {
	if !c.loaded.Load() {
		return
	}
	if _, err := c.observeMembers(); err != nil {
		c.log.Debug().Err(err).Msg("failed to store the record of former members")
	}
}

// isDropping reports whether the topic was deleted so recently that late writes may still arrive.
func (c *Catalogue) isDropping(id uuid.UUID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dropping[id] != nil
}
