// Package storetest provides object stores for tests: one in memory that injects faults, and a
// SeaweedFS process.
package storetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
)

// Op is a kind of request.
type Op string

// The requests of a store. The key of OpList is its prefix.
const (
	OpPut    Op = "put"
	OpGet    Op = "get"
	OpList   Op = "list"
	OpDelete Op = "delete"
)

// Fault is what happens to one request.
type Fault int

// The faults of a request.
const (
	None         Fault = iota
	Fail               // it returns ErrInjected and has no effect
	Hang               // it fails without effect, once its context ends or SetFaults is called
	LoseResponse       // it takes effect and returns ErrInjected
)

// ErrInjected is the error of a request that met a fault.
var ErrInjected = errors.New("injected object store fault")

// Memory is an objectstore.Store in memory.
type Memory struct {
	PageKeys int // the size of a page of ListPage; set it before the first request

	mu       sync.Mutex
	objects  map[string]object
	requests map[Op]int
	faults   func(Op, string) Fault
	replaced chan struct{} // closed when faults is replaced
}

type object struct {
	data     []byte // immutable
	modified time.Time
}

// NewMemory returns an empty store without faults.
func NewMemory() *Memory {
	return &Memory{PageKeys: 1000, objects: map[string]object{}, requests: map[Op]int{}, replaced: make(chan struct{})}
}

// SetFaults makes choose decide the fault of each later request; nil ends all faults. choose is
// called concurrently, and may block to add latency.
func (m *Memory) SetFaults(choose func(op Op, key string) Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.replaced)
	m.faults, m.replaced = choose, make(chan struct{})
}

// Keys returns all keys in order. It is not a request.
func (m *Memory) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

// Requests returns the number of requests of a kind, including the failed ones.
func (m *Memory) Requests(op Op) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests[op]
}

// request calls apply with the lock held, unless a fault prevents it.
func (m *Memory) request(ctx context.Context, op Op, key string, apply func() error) (err error) {
	if op != OpList {
		if err := objectstore.CheckKey(key); err != nil {
			return err
		}
	}
	m.mu.Lock()
	m.requests[op]++
	choose, replaced := m.faults, m.replaced
	m.mu.Unlock()
	fault := None
	if choose != nil {
		fault = choose(op, key)
	}
	if fault == Hang {
		select {
		case <-ctx.Done():
		case <-replaced:
		}
	}
	if err = ctx.Err(); err == nil {
		if fault == None || fault == LoseResponse {
			m.mu.Lock()
			err = apply()
			m.mu.Unlock()
		}
		if fault != None {
			err = ErrInjected
		}
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", op, key, err)
	}
	return nil
}

// Put implements objectstore.Store.
func (m *Memory) Put(ctx context.Context, key string, data []byte) error {
	return m.request(ctx, OpPut, key, func() error {
		m.objects[key] = object{bytes.Clone(data), time.Now()}
		return nil
	})
}

// Get implements objectstore.Store.
func (m *Memory) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	var data []byte
	err := m.request(ctx, OpGet, key, func() error {
		o, ok := m.objects[key]
		if !ok {
			return objectstore.ErrNotFound
		}
		n, err := objectstore.CheckRange(offset, length, int64(len(o.data)))
		if err == nil {
			data = o.data[offset : offset+n]
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return bytes.Clone(data), nil
}

// List implements objectstore.Store.
func (m *Memory) List(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	var listed []objectstore.Object
	err := m.request(ctx, OpList, prefix, func() error {
		for key, o := range m.objects {
			if strings.HasPrefix(key, prefix) {
				listed = append(listed, objectstore.Object{Key: key, Size: int64(len(o.data)), Modified: o.modified})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(listed, func(a, b objectstore.Object) int { return strings.Compare(a.Key, b.Key) })
	return listed, nil
}

// ListPage implements objectstore.Store.
func (m *Memory) ListPage(ctx context.Context, prefix, after string) ([]objectstore.Object, bool, error) {
	listed, err := m.List(ctx, prefix)
	listed = slices.DeleteFunc(listed, func(o objectstore.Object) bool { return o.Key <= after })
	return listed[:min(len(listed), m.PageKeys)], len(listed) > m.PageKeys, err
}

// Delete implements objectstore.Store.
func (m *Memory) Delete(ctx context.Context, key string) error {
	return m.request(ctx, OpDelete, key, func() error {
		delete(m.objects, key)
		return nil
	})
}
