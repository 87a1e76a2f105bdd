package wait

import "sync"

// Mutex is a lock whose holder may wait for a peer or a timer. Under testing/synctest, a goroutine
// that waits for a sync.Mutex stops the clock, so such a holder would never wake up. The zero value
// is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{} // has an element while the mutex is locked
}

func (m *Mutex) init() { m.held = make(chan struct{}, 1) }

// Lock waits until the mutex is free, and locks it.
func (m *Mutex) Lock() {
	m.once.Do(m.init)
	m.held <- struct{}{}
}

// TryLock locks the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.once.Do(m.init)
	select {
	case m.held <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the mutex, which must be locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("wait: unlock of an unlocked mutex")
	}
}
