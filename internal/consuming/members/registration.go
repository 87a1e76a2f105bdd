package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Registrar registers consumers and keeps the membership of all brokers in agreement.
type Registrar struct {
	*env
	table  *Table
	binder *Binder

	peerUp chan struct{} // signaled when a peer has come up
}

// registration is a join from a client, a peer or an expired connection.
type registration struct {
	owner string // principal
	core.JoinRequest
	expired *expiredSession // set when reviving an expired session

	// Set for a member that a peer reported.
	fromPeer   bool
	renewed    bool      // just registered there, so it may have restarted
	registered time.Time // its first registration
	epoch      int64     // see Session.ObserveEpoch
	seen       time.Time // its last request that any broker knows of
	alive      time.Time // its last request to the reporting peer, or zero
}

// register adds a consumer to its group and initializes the group's offsets on existing topics.
// known reports that an identical registration already existed.
func (rg *Registrar) register(ctx context.Context, r registration) (known bool, err error) {
	if err := r.Validate(rg.cfg.MaxTopics); err != nil {
		return false, err
	}
	if rg.cfg.CheckGroupName != nil && !r.fromPeer && rg.table.Group(r.Group) == nil {
		if err := rg.cfg.CheckGroupName(ctx, r.Group); err != nil {
			return false, err
		}
	}
	ses, old, err := rg.table.admit(r)
	if err != nil {
		return false, err
	}
	if ses == nil {
		if r.Conn != nil || r.fromPeer {
			return true, nil
		}
		return true, rg.announce(ctx, r.key())
	}
	if old != nil {
		rg.table.Remove(old, "replaced")
	}
	if r.Conn != nil {
		cancel := r.Conn.OnClose(func() { rg.table.disconnect(ses) })
		ses.Group.Lock()
		ses.cancelOnClose = cancel
		ses.Group.Unlock()
	}
	if err := rg.binder.bindAll(ctx, ses.Subs); err != nil {
		rg.table.Remove(ses, "not registered")
		return false, err
	}
	if r.Conn == nil && !r.fromPeer {
		if err := rg.announce(ctx, r.key()); err != nil {
			rg.table.Remove(ses, "not registered")
			if errors.Is(err, topology.ErrBusy) { // other peers may have accepted it
				rg.AnnounceLeave(ctx, ses)
			}
			return false, err
		}
	}
	rg.cfg.Logger.Debug().Str("group", r.Group).Str("consumer", r.ID).Strs("topics", r.Topics).Bool("told", r.fromPeer).Msg("consumer registered")
	return false, nil
}

// announce starts a new epoch for a consumer that registered here by id. The local session adopts
// it only after a majority has it, so that a failed registration does not spread by gossip: the
// consumer may have given up and registered elsewhere.
func (rg *Registrar) announce(ctx context.Context, key Key) error {
	ses, err := rg.table.Find(key, nil)
	if err != nil {
		return nil // it has left since
	}
	info := ses.Describe(rg.cfg.Now())
	info.Renewed = true
	info.Epoch = max(info.Epoch+1, rg.cfg.Now().UnixMilli())
	if err := rg.replicate(ctx, &info); err != nil {
		return err
	}
	ses.ObserveEpoch(info.Epoch)
	return nil
}

// replicate sends a registration to the peers, since the consumer may contact any of them next. It
// returns topology.ErrUnavailable without a majority after RetryTimeout. Uninformed brokers could
// otherwise implicitly commit records that went to the consumer's previous process.
//
// It returns topology.ErrBusy if a peer has no capacity, since that peer would not serve the consumer.
func (rg *Registrar) replicate(ctx context.Context, info *Info) error {
	var full error
	err := call.Retry(ctx, call.Idempotent, rg.cfg.Cluster.RetryTimeout, func(bool) error {
		var accepted []topology.Ordinal
		accepted, full = rg.sendRegistration(ctx, info)
		if full == nil && !rg.cfg.Cluster.IsQuorum(accepted) {
			return fmt.Errorf("%w: this broker cannot replicate the registration to a majority; try another broker", topology.ErrUnavailable)
		}
		return nil
	})
	return cmp.Or(full, err)
}

// registerAttempts limits the attempts to reach a live peer. After them the peer is either
// considered down or partitioned from this broker only: see proxy/settle.go.
const registerAttempts = 3

// sendRegistration broadcasts a registration, repeating it if any peer fails. It returns the peers
// that accepted it, possibly with duplicates, and the error of a peer that was full at the end.
func (rg *Registrar) sendRegistration(ctx context.Context, info *Info) (reported []topology.Ordinal, full error) {
	for range registerAttempts {
		missed := false
		full = nil
		for _, r := range clusterview.Broadcast(context.WithoutCancel(ctx), rg.cfg.Cluster, rg.calls.register, *info) {
			if r.Err == nil {
				reported = append(reported, r.Broker)
			} else if errors.Is(r.Err, topology.ErrBusy) {
				full = fmt.Errorf("broker %d: %w", r.Broker, r.Err)
			}
			missed = missed || r.Err != nil
		}
		if !missed || ctx.Err() != nil {
			break
		}
	}
	return reported, full
}

func (rg *Registrar) handleRegister(ctx context.Context, m Info) (call.None, error) {
	return call.None{}, rg.Adopt(ctx, m)
}

// AnnounceLeave records a tombstone for ses and notifies the peers.
func (rg *Registrar) AnnounceLeave(ctx context.Context, ses *Session) {
	if ses.Conn != nil {
		return
	}
	g := leaveNotice{Key: ses.Key(), At: max(rg.cfg.Now().UnixMilli(), ses.registeredMS()), Failed: ses.hasFailed()}
	rg.table.addTombstone(g)
	clusterview.Notify(ctx, rg.cfg.Cluster, rg.calls.goodbye, g)
}

// fetchMember asks peers for a consumer that is unknown here, for example after a restart. Without
// a majority it returns topology.ErrUnavailable, because a false "not registered" would make the
// client register again and start a new epoch.
func (rg *Registrar) fetchMember(ctx context.Context, key Key) error {
	if FromPeer(ctx) || len(key.ID) > offsets.MaxMemberName {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rg.cfg.Cluster.PeerTimeout)
	defer cancel()
	var responded []topology.Ordinal
	for _, peer := range slices.Concat(rg.cfg.Cluster.LiveByHealth()) {
		m, err := rg.calls.member.At(ctx, peer, key)
		if err != nil {
			continue
		}
		responded = append(responded, peer)
		if m != nil && m.ID == key.ID && rg.Adopt(ctx, *m) == nil {
			return nil
		}
	}
	if !rg.cfg.Cluster.IsQuorum(responded) {
		return fmt.Errorf("consumer %q is not known here: %w", key.ID, ErrNoQuorum)
	}
	return nil
}

// Adopt registers or refreshes a member that a peer reported, unless it has timed out.
func (rg *Registrar) Adopt(ctx context.Context, m Info) error {
	if err := m.Check(rg.cfg.MaxTopics); err != nil {
		return err
	}
	if m.AgeMS >= effectiveTimeout(m.idle(), rg.cfg.IdleTimeout).Milliseconds() {
		return nil
	}
	now := rg.cfg.Now()
	r := registration{
		JoinRequest: core.JoinRequest{ID: m.ID, Group: m.Group, Topics: m.Topics, Policy: m.Policy, IdleTimeout: m.idle(), Explicit: m.Explicit},
		fromPeer:    true, renewed: m.Renewed, epoch: m.Epoch, registered: time.UnixMilli(m.Registered), seen: now.Add(-time.Duration(m.AgeMS) * time.Millisecond),
	}
	r.owner = m.Owner
	if m.SeenMS >= 0 {
		r.alive = now.Add(-time.Duration(m.SeenMS) * time.Millisecond)
	}
	_, err := rg.register(ctx, r)
	return err
}

// adoptAll adopts the members in list. Failures are only logged.
func (rg *Registrar) adoptAll(ctx context.Context, list []Info) {
	for _, m := range list {
		if err := rg.Adopt(ctx, m); err != nil {
			rg.cfg.Logger.Debug().Err(err).Str("consumer", m.ID).Msg("failed to register a member reported by a peer")
		}
	}
}

// ErrNoQuorum means that too few brokers responded to rule out a newer registration.
var ErrNoQuorum = fmt.Errorf("%w: a majority of brokers did not respond", topology.ErrUnavailable)

// Introduce registers ses with a peer that does not know it.
func (rg *Registrar) Introduce(ctx context.Context, peer topology.Ordinal, ses *Session) {
	_, _ = rg.calls.register.At(ctx, peer, ses.Describe(rg.cfg.Now())) // the next poll reports any failure
}

// Join registers a client's consumer for a principal. known reports that an identical registration
// already existed.
func (rg *Registrar) Join(ctx context.Context, owner string, r core.JoinRequest) (known bool, err error) {
	return rg.register(ctx, registration{owner: owner, JoinRequest: r})
}
