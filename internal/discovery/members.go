package discovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Source tells which brokers there are, again and again.
type Source interface {
	// Run calls set with each list it sees, the first as soon as it can, until ctx ends.
	Run(ctx context.Context, set func(Cluster))
	// Ask is the list at this moment. Calls may overlap with Run.
	Ask(ctx context.Context) (Cluster, error)
}

// MembersConfig is what Members are made of. Source is required.
type MembersConfig struct {
	Self   topology.Ordinal
	Source Source
	Path   string         // of the file that keeps the last list; "": it is not kept
	Logger zerolog.Logger // the zero Logger discards

	// CheckHosts, if set, can reject a list of the source. The last list then stays.
	CheckHosts func(hosts []string) error
}

// Members is a Discoverer whose Cluster changes as its Source tells. When the source has nothing to say the last list stays,
// also over a restart.
type Members struct {
	cfg MembersConfig
	log zerolog.Logger

	checking chan struct{} // limits CheckCurrent to one request to the source at a time

	changing sync.Mutex // held while a change is kept and then made; before mu, under which nobody waits for the disk
	rejected string     // under changing: why the last list was rejected, so that it is logged once

	mu      sync.Mutex
	cluster Cluster       // under mu: no hosts until there is a list
	gone    bool          // under mu: this broker has left the cluster, and was in no list since
	heard   bool          // under mu: the source has told a list that could be taken
	changed chan struct{} // under mu: closed and replaced with each change
}

// NewMembers makes Members that know the list that was kept, if any. Errors: the file that keeps it cannot be read.
func NewMembers(cfg MembersConfig) (*Members, error) {
	m := &Members{cfg: cfg, log: cfg.Logger.With().Str("component", "discovery").Logger(), changed: make(chan struct{})}
	m.checking = make(chan struct{}, 1)
	if err := m.recall(); err != nil {
		return nil, err
	}
	return m, nil
}

// Run follows the source until ctx ends.
func (m *Members) Run(ctx context.Context) error {
	m.cfg.Source.Run(ctx, m.set)
	<-ctx.Done()
	return nil
}

// Refresh asks the source for its list now, which Run may hear of only later. Errors: what keeps the source from answering,
// topology.ErrInvalid where it has no list now; the last one stays.
func (m *Members) Refresh(ctx context.Context) error {
	c, err := m.cfg.Source.Ask(ctx)
	if err != nil {
		return fmt.Errorf("fetch the broker list: %w", err)
	}
	m.set(c)
	return nil
}

// CheckCurrent returns nil if the list in use is the one that the source has now. Unlike Refresh it
// adopts nothing, because a file may be partly written.
func (m *Members) CheckCurrent(ctx context.Context) error {
	select {
	case m.checking <- struct{}{}:
		defer func() { <-m.checking }()
	case <-ctx.Done():
		return fmt.Errorf("the broker list cannot be read: %w", ctx.Err())
	}
	latest, err := m.cfg.Source.Ask(ctx)
	if err != nil {
		return fmt.Errorf("the broker list cannot be read: %w", err)
	}
	inUse := m.Cluster()
	if slices.Equal(latest.Hosts, inUse.Hosts) {
		return nil
	}
	_, err = m.admit(inUse, latest)
	if err != nil {
		return fmt.Errorf("the changed broker list is rejected: %w", err)
	}
	return errors.New("the changed broker list is not in use yet")
}

// Self is the ordinal of this broker. It may lie beyond the list: Beyond.
func (m *Members) Self() topology.Ordinal { return m.cfg.Self }

// Cluster is the last list. It has no hosts before Await has returned.
func (m *Members) Cluster() Cluster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cluster
}

// Changed is closed when Cluster changes next.
func (m *Members) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// Beyond tells that the list has no entry for this broker: it waits for its turn, or leaves (O10).
func (m *Members) Beyond() bool { return int(m.cfg.Self) >= m.Cluster().Size() }

// firstPatience is how long a broker that knows the list of its last run waits for that of its source.
const firstPatience = 2 * time.Second

// Await waits until there is a list that this broker has to do with: it is in it, or was in one before and has not left since.
// An error is that of ctx.
func (m *Members) Await(ctx context.Context) error {
	patience := time.After(firstPatience)
	told, late := false, false
	for {
		m.mu.Lock()
		changed, c, heard, gone := m.changed, m.cluster, m.heard, m.gone
		m.mu.Unlock()
		_, known := c.Host(m.cfg.Self)
		switch {
		case c.Size() == 0 || !heard && !late:
		case int(m.cfg.Self) < c.Size() || known && !gone:
			return nil
		case !told:
			told = true
			m.log.Info().Int("brokers", c.Size()).Int64("epoch", c.Epoch).Msg("waiting to be added to the broker list")
		}
		select {
		case <-changed:
		case <-patience:
			late = true
			if c.Size() == 0 {
				m.log.Warn().Msg("waiting for a broker list")
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Left notes that this broker has left the cluster: it waits for its turn when it is started again.
func (m *Members) Left() error {
	m.changing.Lock()
	defer m.changing.Unlock()
	c := m.Cluster()
	if int(m.cfg.Self) < c.Size() {
		return nil // it is wanted again
	}
	m.mu.Lock()
	m.gone = true
	m.mu.Unlock()
	return m.keep(c, true)
}

// Learn records the host that an admitted peer reports, unless its ordinal has one. This broker may have
// missed every list with that peer, and still need its vote and its records (O10).
func (m *Members) Learn(o topology.Ordinal, host string) {
	if _, known := m.Cluster().Host(o); known || checkHost(host) != nil {
		return
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := &m.cluster; int(o) >= c.Size() {
		c.left = slices.Concat(c.left, make([]string, max(0, int(o)+1-c.Known())))
		c.left[int(o)-c.Size()] = host
	}
}

// admit is successor for a list that passes CheckHosts.
func (m *Members) admit(was, c Cluster) (Cluster, error) {
	if m.cfg.CheckHosts != nil {
		if err := m.cfg.CheckHosts(c.Hosts); err != nil {
			return Cluster{}, err
		}
	}
	return successor(was, c)
}

// set adopts a list unless it is invalid or older than the current one (R4).
func (m *Members) set(c Cluster) {
	m.changing.Lock()
	defer m.changing.Unlock()
	m.mu.Lock()
	was, first, gone := m.cluster, !m.heard, m.gone
	m.mu.Unlock()
	c, err := m.admit(was, c)
	if err != nil {
		if err.Error() != m.rejected {
			m.rejected = err.Error()
			m.log.Error().Err(err).Int("brokers", was.Size()).Int64("epoch", was.Epoch).Msg("broker list rejected; keeping the previous list")
		}
		return
	}
	m.rejected = ""
	same := slices.Equal(c.Hosts, was.Hosts) && c.Epoch == was.Epoch
	if same && !first {
		return
	}
	if c.Size() != was.Size() {
		m.log.Info().Int("before", was.Size()).Int("brokers", c.Size()).Int64("epoch", c.Epoch).Msg("broker list changed")
	}
	now := was
	if !same {
		now = Cluster{Epoch: c.Epoch, Hosts: slices.Clone(c.Hosts), left: left(was, c), declared: max(c.declared, was.declared)}
		if c.declared != 0 && c.declared != c.Epoch {
			m.log.Warn().Int64("declared", c.declared).Int64("epoch", c.Epoch).
				Msg("an earlier brokers file had no epoch line; the modification time remains the cluster's epoch")
		}
		gone = gone && int(m.cfg.Self) >= c.Size()
		if err := m.keep(now, gone); err != nil {
			m.log.Error().Err(err).Msg("failed to save the broker list")
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cluster, m.gone, m.heard = now, gone, true
	close(m.changed)
	m.changed = make(chan struct{})
}

// left are the hosts of the ordinals beyond c, as far as was knows them: they are spoken to until they are gone (O10).
func left(was, c Cluster) []string {
	all := append(slices.Clone(was.Hosts), was.left...)
	return all[min(len(all), c.Size()):]
}

// minTimestampEpoch separates hand-written epochs from modification times (2001, in milliseconds).
const minTimestampEpoch = 1e12

// successor returns next with its effective epoch, or an error if it cannot replace last.
//
// A cluster's epoch never decreases, so once it is a modification time, a file that declares a
// small epoch could never apply. Such a file is checked against the last declared epoch instead,
// and takes effect under its own modification time.
func successor(last, next Cluster) (Cluster, error) {
	if err := checkHosts(next.Hosts); err != nil {
		return next, err
	}
	if 0 < next.declared && next.declared < minTimestampEpoch && last.Epoch >= minTimestampEpoch {
		if err := checkEpoch(last.declared, last.Size(), next); err != nil {
			return next, err
		}
		next.Epoch = next.modified
		if next.declared == last.declared {
			next.Epoch = last.Epoch // touching a file must not make it the newest in the cluster
		}
	}
	return next, checkEpoch(last.Epoch, last.Size(), next)
}

// checkEpoch rejects a list that is older than epoch, or changes the size without a new epoch.
func checkEpoch(epoch int64, size int, next Cluster) error {
	switch {
	case next.Epoch < epoch:
		return fmt.Errorf("%w broker list: epoch %d is stale; use an epoch above %d", topology.ErrInvalid, next.Epoch, epoch)
	case next.Epoch == epoch && size > 0 && next.Size() != size:
		return fmt.Errorf("%w broker list: changing from %d to %d hosts needs an epoch above %d", topology.ErrInvalid, size, next.Size(), epoch)
	}
	return nil
}

// checkHosts refuses a list that names no broker, too many, one that cannot be or one twice.
func checkHosts(hosts []string) error {
	if len(hosts) == 0 {
		return fmt.Errorf("%w brokers: the list is empty; specify every host in ordinal order", topology.ErrInvalid)
	}
	if len(hosts) > token.MaxSize {
		return fmt.Errorf("%w brokers: the list has %d hosts; the maximum is %d", topology.ErrInvalid, len(hosts), token.MaxSize)
	}
	seen := map[string]int{}
	for i, h := range hosts {
		if err := checkHost(h); err != nil {
			return fmt.Errorf("%w brokers: entry %d: %w", topology.ErrInvalid, i, err)
		}
		if first, ok := seen[h]; ok {
			return fmt.Errorf("%w brokers: %s is both entry %d and entry %d", topology.ErrInvalid, h, first, i)
		}
		seen[h] = i
	}
	return nil
}
