package sqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestClientsRetryExactlyTheTransientErrors(t *testing.T) {
	unknownAfter := func(cause error) error { return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, cause) }
	for status, causes := range map[int][]error{
		http.StatusServiceUnavailable: {
			topology.ErrNotLeader, topology.ErrBusy, topology.ErrDiskFull, topology.ErrBacklogFull, topology.ErrShuttingDown,
			topology.ErrNotEnoughReplicas, topology.ErrGenerationClosed, &core.Throttled{}, core.ErrTopicChanged, context.Canceled,
			unknownAfter(topology.ErrUnknownTopic), unknownAfter(topology.ErrForbidden), unknownAfter(topology.ErrInvalid),
		},
		http.StatusBadRequest:          {topology.ErrUnknownGroup, topology.ErrUnknownTopic, topology.ErrTooLarge, core.ErrQueueInUse},
		http.StatusForbidden:           {topology.ErrForbidden, topology.ErrUnauthenticated},
		http.StatusInternalServerError: {errors.New("a secret path")},
	} {
		for _, cause := range causes {
			if got := toAPIError(cause); got.status != status {
				t.Errorf("%v becomes %d %v, want status %d", cause, got.status, got, status)
			}
		}
	}
}

func TestJoiningBrokerAsksForARetry(t *testing.T) {
	server := NewServer(Config{FeatureLevel: func() topology.FeatureLevel { return topology.LevelUnknown }})
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set(targetHeader, targetPrefix+"ListQueues")
	w := httptest.NewRecorder()
	server.Mount(http.NotFoundHandler()).ServeHTTP(w, r)
	if got, want := w.Header().Get("X-Amzn-Query-Error"), "ServiceUnavailable;Receiver"; got != want {
		t.Errorf("the error is %s, want %s", got, want)
	}
}
