package consumingtest

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sync"
)

// KV is an in-memory offsets.KV. It survives restarts of a service.
type KV struct {
	mu      sync.Mutex
	Entries map[string][]byte
	before  map[string][]byte // at the last sync or forget
	Updates int
	Fail    error
	Crash   func(step string)
}

// NewKV returns an empty database.
func NewKV() *KV {
	return &KV{Entries: map[string][]byte{}, before: map[string][]byte{}}
}

func (f *KV) Get(key []byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Clone(f.Entries[string(key)]), f.Fail
}

func (f *KV) Scan(prefix []byte, fn func(key, value []byte) error) error {
	f.mu.Lock()
	if f.Fail != nil {
		f.mu.Unlock()
		return f.Fail
	}
	entries := map[string][]byte{}
	for k, v := range f.Entries {
		if bytes.HasPrefix([]byte(k), prefix) {
			entries[k] = v
		}
	}
	f.mu.Unlock()
	for _, k := range slices.Sorted(maps.Keys(entries)) {
		if err := fn([]byte(k), entries[k]); err != nil {
			return err
		}
	}
	return nil
}

func (f *KV) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	if f.Crash != nil {
		f.Crash("before update")
		defer f.Crash("after update")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Fail != nil {
		return f.Fail
	}
	f.Updates++
	ops := 0
	next := maps.Clone(f.Entries)
	fn(func(key, value []byte) { ops++; next[string(key)] = bytes.Clone(value) }, func(key []byte) { ops++; delete(next, string(key)) })
	if ops > 1000 {
		return errors.New("transaction is too large")
	}
	f.Entries = next
	if sync {
		f.before = maps.Clone(next)
	}
	return nil
}

// Forget drops the updates that were not synced, as a power loss may.
func (f *KV) Forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Entries = maps.Clone(f.before)
}
