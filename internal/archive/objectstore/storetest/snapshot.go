package storetest

import "maps"

// Snapshot returns a copy of the objects in a store without faults, for a test to inspect.
func (m *Memory) Snapshot() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := NewMemory()
	s.objects = maps.Clone(m.objects)
	return s
}
