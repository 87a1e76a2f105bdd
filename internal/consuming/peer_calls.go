package consuming

import (
	"context"
	"encoding/json"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Peer calls for membership. Bodies are JSON.
const (
	callDigest       = "consumers/digest"        // member digest → whether it matches
	callMember       = "consumers/member"        // id → member, or null
	callScopedMember = "consumers/scoped-member" // consumerKey → member, or null; from feature level 4 on

	callSupersede = "consumers/supersede" // supersedeRequest → nothing
)

// Calls returns the handlers of the named calls between brokers.
func (s *Service) Calls() map[string]clusterview.Handler {
	calls := map[string]clusterview.Handler{
		callMember:       clusterview.Decoded(s.registrar.handleMember),
		callScopedMember: clusterview.Decoded(s.registrar.handleScopedMember),
		callDigest:       clusterview.Decoded(s.registrar.handleDigest),
		callSupersede:    clusterview.Decoded(s.acks.handleSupersede),
		callHistory:      clusterview.Decoded(s.binder.handleHistory),
		callProbe:        clusterview.Decoded(s.handleProbe),
	}
	s.Admin.AddCalls(calls)
	s.settings.AddCalls(calls)
	s.expiry.AddCalls(calls)
	return calls
}

// OnConsumerInfoFromPeer receives Gossiper.SendConsumerGroups.
func (s *Service) OnConsumerInfoFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.registrar.handleMembers(ctx, from, body)
}

// OnRegisterFromPeer receives Gossiper.SendConsumerRegister.
func (s *Service) OnRegisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return clusterview.Decoded(s.registrar.handleRegister)(ctx, from, body)
}

// OnCommitFromPeer receives Gossiper.SendConsumerCommit.
func (s *Service) OnCommitFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return clusterview.Decoded(s.acks.handleSettle)(ctx, from, body)
}

// OnUnregisterFromPeer receives Gossiper.SendConsumerUnregister.
func (s *Service) OnUnregisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return clusterview.Decoded(s.members.handleLeave)(ctx, from, body)
}

func (s *Service) handleProbe(_ context.Context, from topology.Ordinal, call probeCall) ([]byte, error) {
	return json.Marshal(s.probes.objects(s.members.group(call.Group), from, call))
}
