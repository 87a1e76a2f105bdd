package zookeeper

import (
	"context"
	"errors"
	"fmt"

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

var _ lag.Lease = (*Lease)(nil)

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
	locked := make(chan struct{}) // the lock is ours, so from now on a lost connection counts
	s, err := open(&l.settings, l.log, func() {
		select {
		case <-locked:
			lose()
		default:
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
	close(locked)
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

// node is what a node holds.
type node struct {
	data    []byte
	version int32
}

// Read implements [lag.Memo].
func (m *memo) Read(ctx context.Context) ([]byte, error) {
	n, err := within(ctx, func() (node, error) {
		data, stat, err := m.s.Get(m.path)
		if errors.Is(err, zk.ErrNoNode) {
			return node{nil, absent}, nil
		}
		if err != nil {
			return node{}, err
		}
		return node{data, stat.Version}, nil
	})
	if err == nil {
		m.version = n.version
	}
	return n.data, err
}

// Write implements [lag.Memo].
func (m *memo) Write(ctx context.Context, b []byte) error {
	if len(b) > maxMemo {
		return fmt.Errorf("incident state of %d bytes exceeds the ZooKeeper node limit of %d", len(b), maxMemo)
	}
	before := m.version
	version, err := within(ctx, func() (int32, error) {
		if before == absent {
			_, err := m.s.Create(m.path, b, 0, zk.WorldACL(zk.PermAll))
			return 0, err
		}
		stat, err := m.s.Set(m.path, b, before)
		if err != nil {
			return 0, err
		}
		return stat.Version, nil
	})
	if err == nil {
		m.version = version
	}
	return err
}

// within waits for a call of the library no longer than ctx. One that is left alone ends with the session.
func within[T any](ctx context.Context, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}
