package outbox

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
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
		Config:   statelog.Config{Cluster: leaderless{}},
		Producer: deletedTopics{},
	})
	for key, want := range map[string]error{"k": topology.ErrOutcomeUnknown, "": topology.ErrUnknownTopic} {
		if _, err := s.Commit(t.Context(), core.Caller{}, &core.OutboxRequest{IdempotencyKey: key}); !errors.Is(err, want) {
			t.Errorf("with key %q: got %v, want %v", key, err, want)
		}
	}
}

// scripted is a cluster in which broker 1 leads everything and responds as call does.
type scripted struct {
	statelog.Cluster
	call func(ctx context.Context) (string, error)
}

func (scripted) Leader(token.Token) (topology.Ordinal, error) { return 1, nil }

func (c scripted) Call(ctx context.Context, _ topology.Ordinal, _ string, _ []byte) ([]byte, error) {
	response, err := c.call(ctx)
	return []byte(response), err
}

type noRecords struct{ Producer }

func (noRecords) Seal(context.Context, core.Caller, *core.OutboxRequest, token.Token) ([]core.SealedBatch, error) {
	return nil, nil
}

func commit(t *testing.T, p Producer, key string, call func(context.Context) (string, error)) (result core.OutboxResult, err error) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{
			Config:   statelog.Config{Cluster: scripted{call: call}},
			Producer: p, LeaderTimeout: time.Second,
		})
		result, err = s.Commit(t.Context(), core.Caller{}, &core.OutboxRequest{IdempotencyKey: key})
	})
	return result, err
}

func TestH4OnlyTheCoordinatorSaysNotStarted(t *testing.T) {
	lost, down, busy := topology.ErrOutcomeUnknown, topology.ErrUnavailable, topology.ErrBusy
	for _, c := range []struct {
		name     string
		producer Producer
		key      string
		errs     []error // of the calls; the last repeats, and busy is the coordinator's rejection
		want     error
	}{
		{"lookup gets no response", deletedTopics{}, "k", []error{lost}, lost},
		{"lookup is not sent", deletedTopics{}, "k", []error{down}, lost},
		{"repeatable submission is not sent", noRecords{}, "k", []error{down}, lost},
		{"rejection after a lost response", noRecords{}, "k", []error{lost, busy}, lost},
		{"rejection after an election", noRecords{}, "k", []error{down, busy}, busy},
		{"single submission is not sent", noRecords{}, "", []error{down}, down},
		{"single submission gets no response", noRecords{}, "", []error{lost, nil}, lost},
	} {
		_, err := commit(t, c.producer, c.key, func(context.Context) (string, error) {
			next := c.errs[0]
			if c.errs = c.errs[min(1, len(c.errs)-1):]; next == busy {
				return `{"rejection":"busy","detail":"full"}`, nil
			}
			return "{}", next
		})
		if !errors.Is(err, c.want) || c.want != lost && errors.Is(err, lost) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

// A coordinator may load its log first, and then wait for all of redo.Patience.
func TestSubmissionOutlastsThePatienceOfItsCoordinator(t *testing.T) {
	result, err := commit(t, noRecords{}, "k", func(ctx context.Context) (string, error) {
		if !wait.Sleep(ctx, redo.Patience+time.Second) {
			return "", topology.ErrOutcomeUnknown
		}
		return `{"pending":true}`, nil
	})
	if !result.Pending || err != nil {
		t.Errorf("got %+v, %v, want a pending transaction", result, err)
	}
}
