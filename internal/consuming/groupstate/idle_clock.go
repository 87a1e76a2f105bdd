package groupstate

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// IdleClock tracks when groups were last active on this broker (see expiry.go).
type IdleClock struct {
	cfg *Config

	mu       sync.Mutex // no other lock is acquired under it
	clock    time.Duration
	started  time.Duration            // clock when this process loaded it
	readings map[string]time.Duration // never earlier than the group's last activity
	touched  map[string]struct{}      // active since the last tick
}

// Touch restarts the retention period of a group.
func (ic *IdleClock) Touch(name string) {
	if retention, _ := ic.cfg.Retention(); retention <= 0 {
		return
	}
	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.touched[name] = struct{}{}
}

// load restores the idle clock and the readings. With expiry disabled it deletes them, since
// they would be out of date by the time it is enabled again.
func (ic *IdleClock) load(enabled bool) error {
	if !enabled {
		return ic.cfg.Store.DeletePrefix([]byte(activityPrefix))
	}
	readings := map[string]time.Duration{}
	err := ic.cfg.KV.Scan([]byte(activityPrefix), func(key, value []byte) error {
		if len(value) != 8 {
			return fmt.Errorf("corrupt entry %q", key)
		}
		readings[string(key[len(activityPrefix):])] = time.Duration(binary.BigEndian.Uint64(value))
		return nil
	})
	if err != nil {
		return err
	}
	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.clock, ic.started, ic.readings = readings[""], readings[""], readings
	delete(readings, "")
	return nil
}

// advance updates the readings and then the clock, in the database before memory.
func (ic *IdleClock) advance(elapsed, retention time.Duration) error {
	ic.mu.Lock()
	clock := ic.clock + elapsed
	changes := map[string]time.Duration{} // 0 deletes the reading
	for name, reading := range ic.readings {
		if clock-reading > retention {
			changes[name] = 0
		}
	}
	for name := range ic.touched {
		if ic.readings[name] > clock {
			delete(ic.touched, name)
		} else { // a reading ahead of the clock saves an active group a write on every tick
			changes[name] = clock + retention/20
		}
	}
	ic.mu.Unlock()

	keys := append(slices.Collect(maps.Keys(changes)), "")
	changes[""] = clock
	for part := range slices.Chunk(keys, readingsPerUpdate) {
		err := ic.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for _, name := range part {
				if key := []byte(activityPrefix + name); changes[name] == 0 {
					del(key)
				} else {
					put(key, binary.BigEndian.AppendUint64(nil, uint64(changes[name])))
				}
			}
		})
		if err != nil {
			return fmt.Errorf("save group activity: %w", err)
		}
	}

	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.clock = clock
	maps.Copy(ic.readings, changes)
	maps.DeleteFunc(ic.readings, func(name string, reading time.Duration) bool { return name == "" || reading == 0 })
	return nil
}

// hasExpired reports whether the last activity of a group is older than the retention period.
func (ic *IdleClock) hasExpired(name string) bool {
	retention, confirmed := ic.cfg.Retention()
	ic.mu.Lock()
	defer ic.mu.Unlock()
	_, touched := ic.touched[name]
	return confirmed && retention > 0 && !touched &&
		ic.clock-ic.readings[name] > retention && ic.clock-ic.started > min(retention, ic.cfg.IdleTimeout)
}
