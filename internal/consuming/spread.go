package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// The calls between brokers about members. Bodies are JSON.
const (
	callDigest = "consumers/digest" // digest of all members that a broker knows → whether those known here have the same
	callMember = "consumers/member" // id → member, or null

	callSupersede = "consumers/supersede" // supersedeRequest → nothing
)

// memberInfo is what brokers tell each other of a consumer that names its id in each request. One that its connection
// stands for registers with each broker itself, and is a member only where it can be served.
type memberInfo struct {
	ID         string           `json:"id"`
	Group      string           `json:"group"`
	Topics     []string         `json:"topics"`
	Policy     core.ResetPolicy `json:"policy"`
	Registered int64            `json:"registered"`         // its first registration, ms since the epoch; names it, since each later one is higher
	SeenMS     int64            `json:"seenMs"`             // ms since the sender has had a request of it; -1 when it never had one
	AgeMS      int64            `json:"ageMs"`              // ms since any broker had, as far as the sender knows
	IdleMS     int64            `json:"idleMs,omitempty"`   // ms without a request after which it leaves; 0: as each broker's configuration says
	Life       int64            `json:"life,omitempty"`     // names its last registration, see session.hears
	Anew       bool             `json:"anew,omitempty"`     // it has just registered with the sender, see session.beginAnew
	Explicit   bool             `json:"explicit,omitempty"` // ackMode=explicit
}

func (m *memberInfo) check(maxTopics int) error {
	r := core.JoinRequest{ID: m.ID, Group: m.Group, Topics: m.Topics, IdleTimeout: m.idle()}
	if err := r.Validate(maxTopics); err != nil {
		return err
	}
	if m.Policy > core.ResetEarliest || m.Registered < 0 || m.SeenMS < -1 || m.AgeMS < 0 {
		return fmt.Errorf("%w member %q: policy %d, registered %d, seen %d, age %d", topology.ErrInvalid, m.ID, m.Policy, m.Registered, m.SeenMS, m.AgeMS)
	}
	return nil
}

func (m *memberInfo) idle() time.Duration {
	return time.Duration(min(m.IdleMS, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// Calls returns the handlers of the named calls between brokers.
func (s *Service) Calls() map[string]Handler {
	return map[string]Handler{
		callMember:        decoded(s.handleMember),
		callDigest:        decoded(s.handleDigest),
		callSupersede:     decoded(s.handleSupersede),
		callBefore:        decoded(s.handleBefore),
		callProbe:         decoded(s.handleProbe),
		callPositions:     decoded(s.handlePositions),
		callEnds:          decoded(s.handleEnds),
		callSeek:          decoded(s.handleSeek),
		callPreviewSeek:   decoded(s.handleSeek),
		callDeleteGroup:   decoded(s.handleDeleteGroup),
		callRedeliver:     decoded(s.handleRedeliver),
		callExpire:        decoded(s.handleExpire),
		callSettings:      decoded(s.handleSettings),
		callKnownSettings: decoded(s.handleKnownSettings),
	}
}

// OnConsumerInfoFromPeer receives Gossiper.SendConsumerGroups.
func (s *Service) OnConsumerInfoFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.handleMembers(ctx, from, body)
}

// OnRegisterFromPeer receives Gossiper.SendConsumerRegister.
func (s *Service) OnRegisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.handleTold)(ctx, from, body)
}

// OnCommitFromPeer receives Gossiper.SendConsumerCommit.
func (s *Service) OnCommitFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.handleSettle)(ctx, from, body)
}

// OnUnregisterFromPeer receives Gossiper.SendConsumerUnregister.
func (s *Service) OnUnregisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.handleGone)(ctx, from, body)
}

// decoded adapts a handler that takes a decoded JSON request.
func decoded[T any](fn func(context.Context, topology.Ordinal, T) ([]byte, error)) Handler {
	return func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
		var request T
		if err := json.Unmarshal(body, &request); err != nil {
			return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
		}
		return fn(ctx, from, request)
	}
}

// tellAll broadcasts v and waits briefly for the responses, even if ctx is canceled. Periodic
// gossip makes up for lost messages.
func (s *Service) tellAll(ctx context.Context, send peerCall, v any, onResponse func([]byte)) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.TellTimeout)
	defer cancel()
	s.each(ctx, send, v, func(peer topology.Ordinal, response []byte, err error) {
		if err != nil {
			s.log.Debug().Err(err).Int("peer", int(peer)).Type("call", v).Msg("failed to notify peer")
		} else if onResponse != nil {
			onResponse(response)
		}
	})
}

// peerCall sends one kind of message to a peer.
type peerCall func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)

// call returns the sender of a named call.
func (s *Service) call(name string) peerCall {
	return func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
		return s.cfg.Cluster.Peers.Call(ctx, to, name, body)
	}
}

// infoOf describes ses for other brokers.
func (s *Service) infoOf(ses *session) memberInfo {
	now := s.cfg.Now()
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	m := memberInfo{
		ID: ses.id, Group: ses.group.name, Topics: ses.topics, Policy: ses.policy, Registered: ses.registered.UnixMilli(), SeenMS: -1, Life: ses.life,
		IdleMS: ses.idle.Milliseconds(), Explicit: ses.explicit.Load(),
	}
	ses.seenNow(now)
	m.AgeMS = max(0, now.Sub(ses.lastSeen).Milliseconds())
	if !ses.direct.IsZero() {
		m.SeenMS = max(0, now.Sub(ses.direct).Milliseconds())
	}
	return m
}

// spread keeps the other brokers up to what this one knows of members, until ctx ends. It begins with what they know. Then,
// each MemberInterval, it tells all of them who was heard of here, where that is news, and compares with each of them a
// digest of all members: who missed something, as a registration while it was cut off, is told of all and asked for all.
// So what brokers send each other in quiet times does not grow with the members that others hear of.
func (s *Service) spread(ctx context.Context) {
	asked := map[topology.Ordinal]bool{}
	tick := time.NewTicker(s.cfg.MemberInterval)
	defer tick.Stop()
	for {
		live := s.cfg.Cluster.Peers.Live()
		for peer := range asked {
			if !slices.Contains(live, peer) {
				delete(asked, peer) // ask again when it is back: it may know what this broker missed
			}
		}
		for _, peer := range live {
			if !asked[peer] {
				asked[peer] = s.askMembers(ctx, peer) == nil
			}
		}
		s.tellNews(ctx)
		s.compareMembers(ctx)
		select {
		case <-tick.C:
		case <-s.peerUp:
		case <-ctx.Done():
			return
		}
	}
}

// PeerUp tells that another broker has come up: it may lead what polls wait for, and know members that this one does not,
// or lack some. It returns at once.
func (s *Service) PeerUp() {
	poke(s.peerUp)
	s.LeadershipChanged()
}

// membersPerCall bounds what one call tells.
const membersPerCall = 200

// tellNews tells the other brokers of the members that were heard of here since they were told.
func (s *Service) tellNews(ctx context.Context) {
	now := s.cfg.Now()
	for part := range slices.Chunk(s.memberInfos(func(ses *session) bool { return s.isNews(ses, now) }), membersPerCall) {
		if ctx.Err() != nil {
			return
		}
		s.tellAll(ctx, s.cfg.Cluster.Gossiper.SendConsumerGroups, part, s.takeLeaves)
	}
}

// isNews tells whether others have to hear that ses lives, and counts it as told: often enough that none of them takes it for
// idle, and once more when it has gone quiet, so that all of them let it go at the same time. The caller holds group.mu.
func (s *Service) isNews(ses *session, now time.Time) bool {
	ses.seenNow(now)
	if !ses.direct.After(ses.toldOf) || now.Sub(ses.direct) < s.cfg.MemberInterval && now.Sub(ses.toldOf) < shorter(ses.idle, s.cfg.IdleTimeout)/4 {
		return false
	}
	ses.toldOf = ses.direct
	return true
}

// compareMembers exchanges all members with the brokers that know others.
func (s *Service) compareMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	var differ []topology.Ordinal
	s.each(ctx, s.call(callDigest), s.digest(), func(peer topology.Ordinal, answer []byte, err error) {
		if same := false; err == nil && json.Unmarshal(answer, &same) == nil && !same {
			differ = append(differ, peer)
		}
	})
	for _, peer := range differ {
		s.exchange(ctx, peer)
	}
}

// exchange tells a broker of all members, and asks it for all of its own.
func (s *Service) exchange(ctx context.Context, peer topology.Ordinal) {
	for part := range slices.Chunk(s.memberInfos(nil), membersPerCall) {
		body, err := json.Marshal(part)
		if err != nil {
			panic(fmt.Sprintf("consuming: members are not JSON: %v", err)) // plain structs
		}
		answer, err := s.cfg.Cluster.Gossiper.SendConsumerGroups(ctx, peer, body)
		if err != nil {
			s.log.Debug().Err(err).Int("peer", int(peer)).Msg("a broker that knows other members was not told of all")
			return
		}
		s.takeLeaves(answer)
	}
	if err := s.askMembers(ctx, peer); err != nil {
		s.log.Debug().Err(err).Int("peer", int(peer)).Msg("a broker that knows other members did not tell them")
	}
}

// digest hashes the id, registration time and ack mode of every member known here.
func (s *Service) digest() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sum := uint64(0) // in whatever order
	for id, ses := range s.stateless {
		sum += assign.Mix(uint64(token.OfString(id)) ^ assign.Mix(uint64(ses.registeredMS())))
		if ses.explicit.Load() {
			sum += assign.Mix(uint64(token.OfString(id)))
		}
	}
	return strconv.FormatUint(sum, 16)
}

func (s *Service) handleDigest(_ context.Context, _ topology.Ordinal, digest string) ([]byte, error) {
	return json.Marshal(digest == s.digest())
}

// memberInfos lists the members that name their id in each request, by id: all, or those that which picks under group.mu.
func (s *Service) memberInfos(which func(*session) bool) []memberInfo {
	s.mu.RLock()
	sessions := make([]*session, 0, len(s.stateless))
	for _, ses := range s.stateless {
		sessions = append(sessions, ses)
	}
	s.mu.RUnlock()
	slices.SortFunc(sessions, func(a, b *session) int { return strings.Compare(a.id, b.id) })
	list := []memberInfo{}
	for _, ses := range sessions {
		ses.group.mu.Lock()
		picked := which == nil || which(ses)
		ses.group.mu.Unlock()
		if picked {
			list = append(list, s.infoOf(ses))
		}
	}
	return list
}

func (s *Service) askMembers(ctx context.Context, peer topology.Ordinal) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	answer, err := s.cfg.Cluster.Gossiper.SendConsumerGroups(ctx, peer, []byte("null"))
	if err != nil {
		return err
	}
	_, err = s.adoptAll(ctx, answer)
	return err
}

// recall asks the other brokers for a consumer that is unknown here, as after a restart. The error is topology.ErrUnavailable when too few answer
// to say that there is none: who is told so registers again, and begins anew.
func (s *Service) recall(ctx context.Context, id string) error {
	if fromPeer(ctx) || len(id) > offsets.MaxMemberName {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	body, err := json.Marshal(id)
	if err != nil {
		return err
	}
	var answered []topology.Ordinal
	for _, peer := range s.cfg.Cluster.Peers.Live() {
		answer, err := s.cfg.Cluster.Peers.Call(ctx, peer, callMember, body)
		var m *memberInfo
		if err != nil || json.Unmarshal(answer, &m) != nil {
			continue
		}
		answered = append(answered, peer)
		if m != nil && m.ID == id && s.adopt(ctx, *m) == nil {
			return nil
		}
	}
	if !s.areMost(answered) {
		return fmt.Errorf("consumer %q is not known here: %w", id, errAlone)
	}
	return nil
}

// adopt takes over what another broker tells of a member.
func (s *Service) adopt(ctx context.Context, m memberInfo) error {
	if err := m.check(s.cfg.MaxTopics); err != nil {
		return err
	}
	if m.AgeMS >= shorter(m.idle(), s.cfg.IdleTimeout).Milliseconds() {
		return nil
	}
	now := s.cfg.Now()
	r := registration{
		JoinRequest: core.JoinRequest{ID: m.ID, Group: m.Group, Topics: m.Topics, Policy: m.Policy, IdleTimeout: m.idle(), Explicit: m.Explicit},
		told:        true, anew: m.Anew, life: m.Life, registered: time.UnixMilli(m.Registered), seen: now.Add(-time.Duration(m.AgeMS) * time.Millisecond),
	}
	if m.SeenMS >= 0 {
		r.alive = now.Add(-time.Duration(m.SeenMS) * time.Millisecond)
	}
	_, err := s.register(ctx, r)
	return err
}

// adoptAll takes over all members that can be, and returns those it was told of.
func (s *Service) adoptAll(ctx context.Context, body []byte) ([]memberInfo, error) {
	var list []memberInfo
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, fmt.Errorf("%w members: %w", topology.ErrInvalid, err)
	}
	for _, m := range list {
		if err := s.adopt(ctx, m); err != nil {
			s.log.Debug().Err(err).Str("consumer", m.ID).Msg("a member that another broker tells of is not registered here")
		}
	}
	return list, nil
}

func (s *Service) handleTold(ctx context.Context, _ topology.Ordinal, m memberInfo) ([]byte, error) {
	return nil, s.adopt(ctx, m)
}

func (s *Service) handleMembers(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	if string(body) == "null" {
		return json.Marshal(s.memberInfos(nil))
	}
	list, err := s.adoptAll(ctx, body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(s.goneOf(list))
}

func (s *Service) handleMember(_ context.Context, _ topology.Ordinal, id string) ([]byte, error) {
	ses, err := s.find(id, nil)
	if err != nil {
		return []byte("null"), nil
	}
	return json.Marshal(s.infoOf(ses))
}

func (ses *session) registeredMS() int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.registered.UnixMilli()
}

// merge takes what another broker tells of a session that is alike: the first registration counts everywhere, and it lives
// as long as any broker has requests of it. The caller holds Service.mu.
func (ses *session) merge(r *registration) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if r.registered.Before(ses.registered) {
		ses.registered = r.registered
	}
	if r.alive.After(ses.lastSeen) {
		ses.lastSeen = r.alive
	}
	if r.anew {
		ses.idle = r.IdleTimeout
	}
}
