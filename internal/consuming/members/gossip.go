package members

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Info is the gossiped state of a consumer that registered by id. Connection-bound consumers
// are not gossiped: they register with each broker.
type Info struct {
	ID         string           `json:"id"`
	Owner      string           `json:"owner,omitempty"`
	Group      string           `json:"group"`
	Topics     []string         `json:"topics"`
	Policy     core.ResetPolicy `json:"policy"`
	Registered int64            `json:"registered"`         // first registration, Unix ms; increases on each rejoin
	SeenMS     int64            `json:"seenMs"`             // ms since its last request to the sender; -1 if none
	AgeMS      int64            `json:"ageMs"`              // ms since its last known request to any broker
	IdleMS     int64            `json:"idleMs,omitempty"`   // idle timeout; 0 selects each broker's default
	Epoch      int64            `json:"life,omitempty"`     // see Session.ObserveEpoch
	Renewed    bool             `json:"anew,omitempty"`     // just registered with the sender; see Session.MarkStale
	Explicit   bool             `json:"explicit,omitempty"` // Session.Explicit
}

// Check validates a peer's report.
func (m *Info) Check(maxTopics int) error {
	r := core.JoinRequest{ID: m.ID, Group: m.Group, Topics: m.Topics, IdleTimeout: m.idle()}
	if err := r.Validate(maxTopics); err != nil {
		return err
	}
	if m.Policy > core.ResetEarliest || m.Registered < 0 || m.SeenMS < -1 || m.AgeMS < 0 {
		return fmt.Errorf("%w member %q: policy %d, registered %d, seen %d, age %d", topology.ErrInvalid, m.ID, m.Policy, m.Registered, m.SeenMS, m.AgeMS)
	}
	return nil
}

func (m *Info) idle() time.Duration {
	return time.Duration(min(m.IdleMS, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// Describe describes ses for other brokers.
func (ses *Session) Describe(now time.Time) Info {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	m := Info{
		ID: ses.ID, Group: ses.Group.Name, Topics: ses.Topics, Policy: ses.Policy, Registered: ses.registered.UnixMilli(), Epoch: ses.epoch,
		Explicit: ses.Explicit.Load(), Owner: ses.Owner,
	}
	ses.liveness.describe(&m, now)
	return m
}

const membersPerCall = 200

func (ses *Session) registeredMS() int64 {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.registered.UnixMilli()
}

// merge applies a peer's report of the same registration. The earliest registration time and the
// latest activity win. The caller holds Table.mu.
func (ses *Session) merge(r *registration) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if r.registered.Before(ses.registered) {
		ses.registered = r.registered
	}
	ses.liveness.seenElsewhere(r.alive)
	if r.renewed {
		ses.liveness.setTimeout(r.IdleTimeout)
	}
}

// Run gossips membership until ctx ends. It fetches all members from each peer that comes up. Every
// GossipInterval it reports new local activity and compares a digest with two random peers. Full
// lists are exchanged only if the digests differ, so idle traffic grows with neither the number of
// members nor the number of brokers.
func (rg *Registrar) Run(ctx context.Context) {
	asked := map[topology.Ordinal]bool{}
	tick := time.NewTicker(rg.cfg.GossipInterval)
	defer tick.Stop()
	for {
		live := rg.cfg.Cluster.Peers.Live()
		// A peer that is down is asked again when it returns.
		maps.DeleteFunc(asked, func(peer topology.Ordinal, _ bool) bool { return !slices.Contains(live, peer) })
		for _, peer := range live {
			if !asked[peer] {
				asked[peer] = rg.fetchMembers(ctx, peer) == nil
			}
		}
		rg.reportLiveness(ctx)
		rg.compareMembers(ctx)
		select {
		case <-tick.C:
		case <-rg.peerUp:
		case <-ctx.Done():
			return
		}
	}
}

// reportLiveness broadcasts the members whose activity on this broker is due for a report.
func (rg *Registrar) reportLiveness(ctx context.Context) {
	now := rg.cfg.Now()
	due := func(ses *Session) bool {
		return ses.liveness.takeReport(now, rg.cfg.GossipInterval, rg.cfg.IdleTimeout)
	}
	for part := range slices.Chunk(rg.DescribeAll(due), membersPerCall) {
		if ctx.Err() != nil {
			return
		}
		for _, reply := range clusterview.Notify(ctx, rg.cfg.Cluster, rg.calls.members, part) {
			rg.table.applyLeaves(reply)
		}
	}
}

// compareMembers exchanges member lists with those of two random peers whose digest differs.
func (rg *Registrar) compareMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rg.cfg.Cluster.PeerTimeout)
	defer cancel()
	peers := slices.Clone(rg.cfg.Cluster.Peers.Live())
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	for _, same := range rg.calls.digest.AtEach(ctx, peers[:min(2, len(peers))], rg.digest()) {
		if same.Err == nil && !same.Value {
			rg.exchange(ctx, same.Broker)
		}
	}
}

// exchange sends all members to peer and fetches its members.
func (rg *Registrar) exchange(ctx context.Context, peer topology.Ordinal) {
	for part := range slices.Chunk(rg.DescribeAll(nil), membersPerCall) {
		reply, err := rg.calls.members.At(ctx, peer, part)
		if err != nil {
			rg.cfg.Logger.Debug().Err(err).Int("peer", int(peer)).Msg("failed to send members to peer")
			return
		}
		rg.table.applyLeaves(reply)
	}
	if err := rg.fetchMembers(ctx, peer); err != nil {
		rg.cfg.Logger.Debug().Err(err).Int("peer", int(peer)).Msg("failed to fetch members from peer")
	}
}

// digest hashes the id, registration time and ack mode of every member known here.
func (rg *Registrar) digest() string {
	sum := uint64(0) // order-independent
	for _, ses := range rg.table.SessionsByID() {
		sum += token.Mix(uint64(token.OfString(ses.ID)) ^ token.Mix(uint64(ses.registeredMS())))
		if ses.Explicit.Load() {
			sum += token.Mix(uint64(token.OfString(ses.ID)))
		}
	}
	return strconv.FormatUint(sum, 16)
}

func (rg *Registrar) handleDigest(_ context.Context, digest string) (bool, error) {
	return digest == rg.digest(), nil
}

// DescribeAll describes the members that which selects, or all if it is nil, sorted by id. It omits
// connection-bound members.
func (rg *Registrar) DescribeAll(which func(*Session) bool) []Info {
	list := []Info{}
	for _, ses := range rg.table.SessionsByID() {
		if which == nil || which(ses) {
			list = append(list, ses.Describe(rg.cfg.Now()))
		}
	}
	slices.SortFunc(list, func(a, b Info) int { return strings.Compare(a.ID, b.ID) })
	return list
}

func (rg *Registrar) fetchMembers(ctx context.Context, peer topology.Ordinal) error {
	ctx, cancel := context.WithTimeout(ctx, rg.cfg.Cluster.PeerTimeout)
	defer cancel()
	reply, err := rg.calls.members.At(ctx, peer, nil)
	if err != nil {
		return err
	}
	var list []Info
	if err := json.Unmarshal(reply, &list); err != nil {
		return fmt.Errorf("%w members: %w", topology.ErrInvalid, err)
	}
	rg.adoptAll(ctx, list)
	return nil
}

func (rg *Registrar) handleMembers(ctx context.Context, list []Info) (call.Raw, error) {
	if list == nil {
		return json.Marshal(rg.DescribeAll(nil))
	}
	rg.adoptAll(ctx, list)
	return json.Marshal(rg.table.departed(list))
}

func (rg *Registrar) handleMember(_ context.Context, key Key) (*Info, error) {
	ses, err := rg.table.Find(key, nil)
	if err != nil {
		return nil, nil
	}
	return new(ses.Describe(rg.cfg.Now())), nil
}

// PeerUp makes run fetch the members of a peer that has come up. It does not block.
func (rg *Registrar) PeerUp() { wait.Signal(rg.peerUp) }
