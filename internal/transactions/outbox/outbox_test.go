package outbox

import (
	"context"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

type leaderless struct{ statelog.Cluster }

func (leaderless) Leader(token.Token) (topology.Ordinal, error) { return 0, topology.ErrUnavailable }

type deletedTopics struct{ Producer }

func (deletedTopics) Seal(context.Context, core.Caller, *core.OutboxRequest, token.Token) ([]core.SealedBatch, error) {
	return nil, topology.ErrUnknownTopic
}

// Only the coordinator knows whether an earlier attempt committed before the topic was deleted.
func TestRepeatIsNotRejectedWithoutItsCoordinator(t *testing.T) {
	s := New(Config{
		Config:   statelog.Config{Cluster: leaderless{}, FeatureLevel: func() topology.FeatureLevel { return topology.Level4 }},
		Producer: deletedTopics{},
	})
	for key, want := range map[string]error{"k": topology.ErrUnavailable, "": topology.ErrUnknownTopic} {
		if _, err := s.Commit(t.Context(), core.Caller{}, &core.OutboxRequest{IdempotencyKey: key}); !errors.Is(err, want) {
			t.Errorf("with key %q: got %v, want %v", key, err, want)
		}
	}
}
