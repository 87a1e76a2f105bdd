package consuming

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

// registrar registers consumers and keeps the membership of all brokers in agreement.
type registrar struct {
	*env
	members *membership
	binder  *binder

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
	epoch      int64     // see session.observeEpoch
	seen       time.Time // its last request that any broker knows of
	alive      time.Time // its last request to the reporting peer, or zero
}

// register adds a consumer to its group and initializes the group's offsets on existing topics.
// known reports that an identical registration already existed.
func (rg *registrar) register(ctx context.Context, r registration) (known bool, err error) {
	if err := r.Validate(rg.cfg.MaxTopics); err != nil {
		return false, err
	}
	if rg.cfg.CheckGroupName != nil && !r.fromPeer && rg.members.group(r.Group) == nil {
		if err := rg.cfg.CheckGroupName(ctx, r.Group); err != nil {
			return false, err
		}
	}
	ses, old, err := rg.members.admit(r)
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
		rg.members.remove(old, "replaced")
	}
	if r.Conn != nil {
		cancel := r.Conn.OnClose(func() { rg.members.disconnect(ses) })
		ses.group.mu.Lock()
		ses.cancelOnClose = cancel
		ses.group.mu.Unlock()
	}
	if err := rg.binder.bindAll(ctx, ses.subs); err != nil {
		rg.members.remove(ses, "not registered")
		return false, err
	}
	if r.Conn == nil && !r.fromPeer {
		if err := rg.announce(ctx, r.key()); err != nil {
			rg.members.remove(ses, "not registered")
			if errors.Is(err, topology.ErrBusy) { // other peers may have accepted it
				rg.announceLeave(ctx, ses)
			}
			return false, err
		}
	}
	rg.log.Debug().Str("group", r.Group).Str("consumer", r.ID).Strs("topics", r.Topics).Bool("told", r.fromPeer).Msg("consumer registered")
	return false, nil
}

// announce starts a new epoch for a consumer that registered here by id. The local session adopts
// it only after a majority has it, so that a failed registration does not spread by gossip: the
// consumer may have given up and registered elsewhere.
func (rg *registrar) announce(ctx context.Context, key consumerKey) error {
	ses, err := rg.members.find(key, nil)
	if err != nil {
		return nil // it has left since
	}
	info := ses.info(rg.cfg.Now())
	info.Renewed, info.Epoch = true, max(info.Epoch+1, rg.cfg.Now().UnixMilli())
	if err := rg.replicate(ctx, &info); err != nil {
		return err
	}
	ses.observeEpoch(info.Epoch)
	return nil
}

// replicate sends a registration to the peers, since the consumer may contact any of them next. It
// returns topology.ErrUnavailable without a majority after RetryTimeout. Uninformed brokers could
// otherwise implicitly commit records that went to the consumer's previous process.
//
// It returns topology.ErrBusy if a peer has no capacity, since that peer would not serve the consumer.
func (rg *registrar) replicate(ctx context.Context, info *memberInfo) error {
	var full error
	err := call.Retry(ctx, call.Idempotent, rg.cluster.RetryTimeout, func(bool) error {
		var accepted []topology.Ordinal
		if accepted, full = rg.sendRegistration(ctx, info); full == nil && !rg.cluster.IsQuorum(accepted) {
			return fmt.Errorf("%w: this broker cannot replicate the registration to a majority; try another broker", topology.ErrUnavailable)
		}
		return nil
	})
	return cmp.Or(full, err)
}

// registerAttempts limits the attempts to reach a live peer. After them the peer is either
// considered down or partitioned from this broker only: see ackRouter.settlePeers.
const registerAttempts = 3

// sendRegistration broadcasts a registration, repeating it if any peer fails. It returns the peers
// that accepted it, possibly with duplicates, and the error of a peer that was full at the end.
func (rg *registrar) sendRegistration(ctx context.Context, info *memberInfo) (reported []topology.Ordinal, full error) {
	for range registerAttempts {
		missed := false
		full = nil
		for _, r := range clusterview.Broadcast(context.WithoutCancel(ctx), rg.cluster, rg.calls.register, *info) {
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

func (rg *registrar) handleRegister(ctx context.Context, m memberInfo) (call.None, error) {
	return call.None{}, rg.adopt(ctx, m)
}

// announceLeave records a tombstone for ses and notifies the peers.
func (rg *registrar) announceLeave(ctx context.Context, ses *session) {
	if ses.conn != nil {
		return
	}
	g := leaveNotice{consumerKey: ses.key(), At: max(rg.cfg.Now().UnixMilli(), ses.registeredMS()), Failed: ses.hasFailed()}
	rg.members.addTombstone(g)
	clusterview.Notify(ctx, rg.cluster, rg.calls.goodbye, g)
}

// fetchMember asks peers for a consumer that is unknown here, for example after a restart. Without
// a majority it returns topology.ErrUnavailable, because a false "not registered" would make the
// client register again and start a new epoch.
func (rg *registrar) fetchMember(ctx context.Context, key consumerKey) error {
	if fromPeer(ctx) || len(key.ID) > offsets.MaxMemberName {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rg.cluster.PeerTimeout)
	defer cancel()
	var responded []topology.Ordinal
	for _, peer := range slices.Concat(rg.cluster.LiveByHealth()) {
		m, err := rg.calls.member.At(ctx, peer, key)
		if err != nil {
			continue
		}
		responded = append(responded, peer)
		if m != nil && m.ID == key.ID && rg.adopt(ctx, *m) == nil {
			return nil
		}
	}
	if !rg.cluster.IsQuorum(responded) {
		return fmt.Errorf("consumer %q is not known here: %w", key.ID, errNoQuorum)
	}
	return nil
}

// adopt registers or refreshes a member that a peer reported, unless it has timed out.
func (rg *registrar) adopt(ctx context.Context, m memberInfo) error {
	if err := m.check(rg.cfg.MaxTopics); err != nil {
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
func (rg *registrar) adoptAll(ctx context.Context, list []memberInfo) {
	for _, m := range list {
		if err := rg.adopt(ctx, m); err != nil {
			rg.log.Debug().Err(err).Str("consumer", m.ID).Msg("failed to register a member reported by a peer")
		}
	}
}
