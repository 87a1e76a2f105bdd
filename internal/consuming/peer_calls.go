package consuming

import (
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// peerCalls holds the package's calls between brokers. A raw response is JSON whose type depends on
// the request.
type peerCalls struct {
	set *call.Set

	members  call.Call[[]memberInfo, call.Raw] // returns []leaveNotice; nil requests all members
	register call.Call[memberInfo, call.None]
	settle   call.Call[settleRequest, call.Raw]
	goodbye  call.Call[leaveNotice, call.None]

	digest  call.Call[string, bool]             // returns whether the member digest matches
	member  call.Call[consumerKey, *memberInfo] // returns nil for an unknown consumer
	open    call.Call[consumerKey, openResponses]
	history call.Call[historyCall, bool]
	probe   call.Call[probeCall, bool] // returns whether the caller must hold back its response
}

func (s *Service) defineCalls(set *call.Set) peerCalls {
	return peerCalls{
		set:      set,
		members:  call.New(set, "consumers/members", s.registrar.handleMembers),
		register: call.New(set, "consumers/register", s.registrar.handleRegister).WithTimeout(s.cluster.PeerTimeout),
		settle:   call.New(set, "consumers/settle", s.acks.handleSettle).WithTimeout(s.cfg.AppendTimeout),
		goodbye:  call.New(set, "consumers/goodbye", s.members.handleLeave),
		digest:   call.New(set, "consumers/digest", s.registrar.handleDigest),
		member:   call.New(set, "consumers/scoped-member", s.registrar.handleMember),
		open:     call.New(set, "consumers/open", s.acks.handleOpen),
		history:  call.New(set, "consumers/before", s.binder.handleHistory).WithTimeout(s.cluster.PeerTimeout),
		probe:    call.NewFrom(set, "consumers/probe", s.dispatcher.handleProbe),
	}
}

// Calls returns the handlers of the calls between brokers.
func (s *Service) Calls() call.Handlers { return s.calls.set.Calls() }
