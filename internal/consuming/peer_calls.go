package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Names of the calls that travel through the methods of Gossiper.
const (
	callMembers  = "consumers/members"
	callRegister = "consumers/register"
	callSettle   = "consumers/settle"
	callGoodbye  = "consumers/goodbye"
)

// peerCalls holds the package's calls between brokers. A raw response is JSON whose type depends on
// the request.
type peerCalls struct {
	named, gossip *call.Set

	members  call.Call[[]memberInfo, call.Raw] // returns []leaveNotice; nil requests all members
	register call.Call[memberInfo, call.None]
	settle   call.Call[settleRequest, call.Raw]
	goodbye  call.Call[leaveNotice, call.None]

	digest       call.Call[string, bool]             // returns whether the member digest matches
	member       call.Call[string, *memberInfo]      // returns nil for an unknown id
	scopedMember call.Call[consumerKey, *memberInfo] // replaces member from feature level 4 on
	supersede    call.Call[supersedeRequest, call.None]
	history      call.Call[historyCall, bool]
	probe        call.Call[probeCall, bool] // returns whether the caller must hold back its response
}

func (s *Service) defineCalls(named *call.Set) peerCalls {
	gossip := call.NewSet(s.cluster.Self, gossipTransport{s.cfg.Gossiper})
	return peerCalls{
		named: named, gossip: gossip,
		members:      call.New(gossip, callMembers, s.registrar.handleMembers),
		register:     call.New(gossip, callRegister, s.registrar.handleRegister).WithTimeout(s.cluster.PeerTimeout),
		settle:       call.New(gossip, callSettle, s.acks.handleSettle).WithTimeout(s.cfg.AppendTimeout),
		goodbye:      call.New(gossip, callGoodbye, s.members.handleLeave),
		digest:       call.New(named, "consumers/digest", s.registrar.handleDigest),
		member:       call.New(named, "consumers/member", s.registrar.handleMember),
		scopedMember: call.New(named, "consumers/scoped-member", s.registrar.handleScopedMember),
		supersede:    call.New(named, "consumers/supersede", s.acks.handleSupersede),
		history:      call.New(named, "consumers/before", s.binder.handleHistory).WithTimeout(s.cluster.PeerTimeout),
		probe:        call.NewFrom(named, "consumers/probe", s.handleProbe),
	}
}

// gossipTransport sends each call with the method of Gossiper that carries it.
type gossipTransport struct{ Gossiper }

// Call implements call.Transport.
func (g gossipTransport) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	switch name {
	case callMembers:
		return g.SendConsumerGroups(ctx, to, body)
	case callRegister:
		return g.SendConsumerRegister(ctx, to, body)
	case callSettle:
		return g.SendConsumerCommit(ctx, to, body)
	default:
		return g.SendConsumerUnregister(ctx, to, body)
	}
}

// Calls returns the handlers of the calls between brokers, except for those of Gossiper.
func (s *Service) Calls() call.Handlers { return s.calls.named.Calls() }

// OnConsumerInfoFromPeer receives Gossiper.SendConsumerGroups.
func (s *Service) OnConsumerInfoFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.calls.gossip.Calls()[callMembers](ctx, from, body)
}

// OnRegisterFromPeer receives Gossiper.SendConsumerRegister.
func (s *Service) OnRegisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.calls.gossip.Calls()[callRegister](ctx, from, body)
}

// OnCommitFromPeer receives Gossiper.SendConsumerCommit.
func (s *Service) OnCommitFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.calls.gossip.Calls()[callSettle](ctx, from, body)
}

// OnUnregisterFromPeer receives Gossiper.SendConsumerUnregister.
func (s *Service) OnUnregisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.calls.gossip.Calls()[callGoodbye](ctx, from, body)
}

func (s *Service) handleProbe(_ context.Context, from topology.Ordinal, c probeCall) (bool, error) {
	return s.probes.objects(s.members.group(c.Group), from, c), nil
}
