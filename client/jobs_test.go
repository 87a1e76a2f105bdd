package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func jobIn(state JobState) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"state":%q}`, state) }
}

// parked responds at the end of the request's wait.
func parked(w http.ResponseWriter, r *http.Request) {
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	_ = pause(r.Context(), wait)
	jobIn(StateLeased)(w, r)
}

func TestWaitJobOutlastsAnOutage(t *testing.T) {
	for _, state := range []JobState{StateAcked, StateCanceled, StateReplaced, StateDead, StateSettled} {
		synctest.Test(t, func(t *testing.T) {
			outage := slices.Repeat([]http.HandlerFunc{rejecting(http.StatusServiceUnavailable, "no-leader")}, 100)
			before := []http.HandlerFunc{parked, jobIn(StateWaiting), rejecting(http.StatusNotFound, "")}
			c := serveInOrder(t, Config{}, append(slices.Concat(before, outage), jobIn(state))...)
			began := time.Now()
			job, err := c.WaitJob(t.Context(), "q", "t:0:0")
			if err != nil || job.State != state {
				t.Errorf("got %+v and %v, want the state %s", job, err, state)
			}
			if took, want := time.Since(began), jobWait+102*time.Second; took != want {
				t.Errorf("the requests took %v, want %v: a second for each that was not parked", took, want)
			}
		})
	}
}

func TestWaitJobEndsWithAnError(t *testing.T) {
	for want, response := range map[error]http.HandlerFunc{
		context.DeadlineExceeded: parked,
		ErrUnknownJob:            rejecting(http.StatusNotFound, "unknown-job"),
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if _, err := serveInOrder(t, Config{}, response).WaitJob(ctx, "q", "t:0:0"); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
