package client

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// The late response arrives when the worker has run its only job, and has been stopping for longer than
// receiveGrace.
func TestWorkReleasesTheJobsOfALateReceive(t *testing.T) {
	integration.Test(t)
	ran := make(chan struct{})
	f := &queueFake{intercept: func(w http.ResponseWriter, verb string, n int) bool {
		if verb != "receive" || n > 1 {
			return false
		}
		select {
		case <-ran:
		case <-t.Context().Done():
		}
		time.Sleep(receiveGrace + 200*time.Millisecond)
		fmt.Fprint(w, fakeJobs("late"))
		return true
	}}
	f.workOnce(t, Config{}, func(context.Context, *Job) error {
		close(ran)
		return nil
	})
	want := []string{`{"receipts":["late"],"count":false}`}
	if got := f.requests("nack"); !slices.Equal(got, want) {
		t.Errorf("the nacks are %q, want %q", got, want)
	}
}
