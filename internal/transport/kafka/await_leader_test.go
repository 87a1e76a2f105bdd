package kafka

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestAwaitLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tc := range []struct {
			err, want    error
			lasts, waits time.Duration
		}{
			{topology.ErrUnavailable, nil, 300 * time.Millisecond, 300 * time.Millisecond},
			{topology.ErrUnavailable, topology.ErrUnavailable, time.Hour, leaderWait},
			{topology.ErrNotLeader, topology.ErrNotLeader, time.Hour, 0},
		} {
			began := time.Now()
			waited, err := awaitLeader(t.Context(), began.Add(leaderWait), func() (time.Duration, error) {
				if time.Since(began) < tc.lasts {
					return time.Since(began), tc.err
				}
				return time.Since(began), nil
			})
			if !errors.Is(err, tc.want) || waited != tc.waits {
				t.Errorf("%v for %v: got %v after %v", tc.err, tc.lasts, err, waited)
			}
		}
	})
}
