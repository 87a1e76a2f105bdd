package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/go-zookeeper/zk"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
)

// Lease is a lock in ZooKeeper: of all monitors with the same servers and path, one holds it. It implements [lag.Lease].
type Lease struct {
	settings lag.ZooKeeperSettings
	log      zerolog.Logger
}

// NewLease checks the settings and connects to nothing. The error joins a [lag.SettingError] for each mistake.
func NewLease(settings lag.ZooKeeperSettings, log zerolog.Logger) (*Lease, error) {
	if err := check(&settings, "/skein"); err != nil {
		return nil, err
	}
	return &Lease{settings: settings, log: log.With().Str("component", "lag-lease").Logger()}, nil
}

// Hold implements [lag.Lease]. The lease counts as lost as soon as the connection is: the ensemble may give it to another when the session times out, and
// by then work has had the better part of that time to return.
func (l *Lease) Hold(ctx context.Context, work func(held context.Context, memo lag.Memo)) error {
	for {
		worked, err := l.once(ctx, work)
		switch {
		case worked:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, zk.ErrNoAuth), errors.Is(err, zk.ErrAuthFailed), errors.Is(err, zk.ErrInvalidACL):
			return err
		}
		l.log.Warn().Err(err).Msg("cannot acquire notifier lease from ZooKeeper; retrying")
		if !wait.Sleep(ctx, l.settings.Timeout) {
			return ctx.Err()
		}
	}
}

// once asks for the lock in a session of its own.
func (l *Lease) once(ctx context.Context, work func(held context.Context, memo lag.Memo)) (worked bool, err error) {
	held, lose := context.WithCancel(ctx)
	defer lose()
	var locked atomic.Bool // from then on, a lost connection loses the lease
	s, err := open(&l.settings, l.log, func() {
		if locked.Load() {
			lose()
		}
	})
	if err != nil {
		return false, err
	}
	defer s.end()
	waited := make(chan error, 1)
	go func() { waited <- zk.NewLock(s.Conn, l.settings.Path+"/notifier", zk.WorldACL(zk.PermAll)).Lock() }()
	select {
	case err := <-waited:
		if err != nil {
			return false, err
		}
	case <-ctx.Done():
		s.Close() // ends the wait
		<-waited
		return false, ctx.Err()
	}
	locked.Store(true)
	if s.State() != zk.StateHasSession {
		return false, zk.ErrConnectionClosed
	}
	l.log.Info().Msg("notifier lease acquired")
	work(held, &memo{s: s, path: l.settings.Path + "/incidents", version: absent})
	return true, nil
}

// memo is the data of a node beside the lock. It implements [lag.Memo]. Its version tells when another monitor has written since.
type memo struct {
	s       *session
	path    string
	version int32
}

const absent = -2 // a version that the ensemble never gives

// maxMemo is what fits into a node: a bit less than the 1 MiB that ZooKeeper allows a request by default.
const maxMemo = 1 << 20 * 9 / 10

// Read implements [lag.Memo].
func (m *memo) Read(ctx context.Context) ([]byte, error) {
	var data []byte
	var stat *zk.Stat
	switch err := within(ctx, func() (err error) { data, stat, err = m.s.Get(m.path); return err }); {
	case errors.Is(err, zk.ErrNoNode):
		m.version = absent
		return nil, nil
	case err != nil:
		return nil, err
	}
	m.version = stat.Version
	return data, nil
}

// Write implements [lag.Memo].
func (m *memo) Write(ctx context.Context, b []byte) error {
	if len(b) > maxMemo {
		return fmt.Errorf("incident state of %d bytes exceeds the ZooKeeper node limit of %d", len(b), maxMemo)
	}
	before, stat := m.version, &zk.Stat{} // a new node has version 0
	err := within(ctx, func() (err error) {
		if before == absent {
			_, err = m.s.Create(m.path, b, 0, zk.WorldACL(zk.PermAll))
		} else {
			stat, err = m.s.Set(m.path, b, before)
		}
		return err
	})
	if err == nil {
		m.version = stat.Version
	}
	return err
}

// within waits for call until ctx ends. An abandoned call runs on until the session closes, so after
// an error the caller must not read the variables that call sets.
func within(ctx context.Context, call func() error) error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
