package offsets

import (
	"maps"
	"slices"
	"strings"
)

// Usage is the state that one group has in memory, on the partitions that this broker leads.
type Usage struct {
	Topics      int // on which it has an offset
	Partitions  int // of those topics, with or without an offset
	HasSettings bool
	Retries     int
	ReasonBytes int // of the retries
}

// Usage returns the usage of each group. It visits every loaded offset and retry.
func (s *Store) Usage() map[string]Usage {
	all := map[string]Usage{}
	for _, tp := range s.LoadedTopics() {
		groups := map[string]bool{}
		for _, l := range tp.Loaded() {
			if s.IsLed(l) {
				l.addUsage(all, groups)
			}
		}
		if len(groups) == 0 {
			continue
		}
		tp.mu.RLock()
		loaded := slices.Collect(maps.Keys(tp.loadedIn))
		tp.mu.RUnlock()
		led := 0
		for _, p := range loaded {
			if s.leads(tp.layout, p) {
				led++
			}
		}
		for group := range groups {
			u := all[group]
			u.Topics, u.Partitions = u.Topics+1, u.Partitions+led
			all[group] = u
		}
	}
	return all
}

// addUsage adds the retries and settings in l to all, and the groups with an offset to groups.
func (l *Log) addUsage(all map[string]Usage, groups map[string]bool) {
	for _, key := range l.SettingsKeys() {
		group := strings.TrimSuffix(key, SettingsSuffix)
		u := all[group]
		u.HasSettings = true
		all[group] = u
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for group := range l.entries {
		groups[group] = true
	}
	for _, changes := range []map[string]Change{l.inFlight(), l.pending} {
		for key, c := range changes {
			if !c.Deleted && isGroupKey(key) {
				groups[key] = true
			}
		}
	}
	for group, rs := range l.retries {
		u := all[group]
		for _, r := range rs.byOffset {
			u.Retries, u.ReasonBytes = u.Retries+1, u.ReasonBytes+len(r.Reason)
		}
		all[group] = u
	}
}
