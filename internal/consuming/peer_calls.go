package consuming

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Peer calls for membership. Bodies are JSON.
const (
	callDigest       = "consumers/digest"        // member digest → whether it matches
	callMember       = "consumers/member"        // id → member, or null
	callScopedMember = "consumers/scoped-member" // consumerKey → member, or null; from feature level 4 on

	callSupersede = "consumers/supersede" // supersedeRequest → nothing
)

// Peer calls for offsets and settings. Bodies are JSON.
const (
	callListOffsets = "consumers/positions"    // group, or "" for all → []offsetInfo
	callTotals      = "consumers/totals"       // nothing → []topicTotal; from feature level 4 on
	callSeek        = "consumers/seek"         // seekCall → []topology.PositionChange
	callPreviewSeek = "consumers/preview-seek" // callSeek for a dry run, which an older broker would execute
	callDeleteGroup = "consumers/delete"       // group → nothing, or topology.ErrUnknownGroup
	callRedeliver   = "consumers/redeliver"    // redeliverCall → nothing

	callSettings      = "consumers/settings"       // settingsCall → topology.GroupSettingsChange
	callKnownSettings = "consumers/known-settings" // []settingsSnapshot → nothing; null → []settingsSnapshot
)

// Calls returns the handlers of the named calls between brokers.
func (s *Service) Calls() map[string]Handler {
	return map[string]Handler{
		callMember:        decoded(s.registrar.handleMember),
		callScopedMember:  decoded(s.registrar.handleScopedMember),
		callDigest:        decoded(s.registrar.handleDigest),
		callSupersede:     decoded(s.acks.handleSupersede),
		callHistory:       decoded(s.binder.handleHistory),
		callProbe:         decoded(s.handleProbe),
		callListOffsets:   decoded(s.Admin.handleListOffsets),
		callTotals:        s.Admin.handleTotals,
		callEnds:          decoded(s.Admin.handleEnds),
		callSeek:          decoded(s.Admin.handleSeek),
		callPreviewSeek:   decoded(s.Admin.handleSeek),
		callDeleteGroup:   decoded(s.Admin.handleDeleteGroup),
		callRedeliver:     decoded(s.Admin.handleRedeliver),
		callExpire:        decoded(s.expiry.handleExpire),
		callSettings:      decoded(s.settings.handleSettings),
		callKnownSettings: decoded(s.settings.handleSnapshots),
	}
}

// OnConsumerInfoFromPeer receives Gossiper.SendConsumerGroups.
func (s *Service) OnConsumerInfoFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return s.registrar.handleMembers(ctx, from, body)
}

// OnRegisterFromPeer receives Gossiper.SendConsumerRegister.
func (s *Service) OnRegisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.registrar.handleRegister)(ctx, from, body)
}

// OnCommitFromPeer receives Gossiper.SendConsumerCommit.
func (s *Service) OnCommitFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.acks.handleSettle)(ctx, from, body)
}

// OnUnregisterFromPeer receives Gossiper.SendConsumerUnregister.
func (s *Service) OnUnregisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	return decoded(s.members.handleLeave)(ctx, from, body)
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

func (s *Service) handleProbe(_ context.Context, from topology.Ordinal, call probeCall) ([]byte, error) {
	return json.Marshal(s.probes.objects(s.members.group(call.Group), from, call))
}
