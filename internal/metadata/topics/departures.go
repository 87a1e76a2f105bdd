package topics

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// departures bounds what a former member can know. Such a broker may return with its old view at
// any time, and cannot be asked. It knows only topics that were created before it left, so those
// keep their tombstones. A broker without a stored record assumes a departure when it starts.
type departures struct {
	cfg      *Config
	watching atomic.Bool // the catalogue is loaded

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

func (d *departures) load() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.record = departureRecord{KeepBefore: d.cfg.now(), Brokers: d.cfg.Brokers()}
	value, err := d.cfg.KV.Get([]byte(departuresKey))
	if d.stored = value != nil; d.stored {
		err = json.Unmarshal(value, &d.record)
	}
	if err != nil {
		return fmt.Errorf("read the record of former members: %w", err)
	}
	return nil
}

// observe records a broker that is leaving or has left, and returns the creation time below which
// tombstones are permanent.
func (d *departures) observe() (keepBefore time.Time, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	size, now := d.cfg.Brokers(), d.cfg.now()
	leaving := size < d.record.Brokers ||
		slices.ContainsFunc(d.cfg.Peers.Live(), func(o topology.Ordinal) bool { return int(o) >= size })
	if leaving && d.record.KeepBefore.Before(now.Add(clockMargin)) {
		d.record.KeepBefore, d.stored = now.Add(2*clockMargin), false
	}
	if size != d.record.Brokers {
		d.record.Brokers, d.stored = size, false
	}
	if d.stored {
		return d.record.KeepBefore, nil
	}
	value := mustMarshal(d.record)
	err := d.cfg.KV.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put([]byte(departuresKey), value) })
	d.stored = err == nil
	return d.record.KeepBefore, err
}

// watch is observe for background work. After a failure, release fails until the record is stored.
func (d *departures) watch() {
	if !d.watching.Load() {
		return
	}
	if _, err := d.observe(); err != nil {
		d.cfg.Logger.Debug().Err(err).Msg("failed to store the record of former members")
	}
}
