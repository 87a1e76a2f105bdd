package lifecycle

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestStopDeadline(t *testing.T) {
	const hang = 24 * time.Hour
	pod := conf.Settings{StatefulSet: "skein", ShutdownQuorumTimeout: 10 * time.Minute, ShutdownDelay: 3 * time.Second, ShutdownTimeout: 25 * time.Second}
	patientPod := pod
	patientPod.ShutdownQuorumTimeout = time.Hour
	for name, tc := range map[string]struct {
		settings conf.Settings
		drain    time.Duration // for which the broker drains after the signal
		peersUp  bool
		want     time.Duration
	}{
		"a restart":              {settings: pod, want: 11 * time.Minute},
		"a longer quorum wait":   {settings: patientPod, want: 61 * time.Minute},
		"a long drain":           {settings: pod, drain: 5 * time.Hour, peersUp: true, want: 5*time.Hour + 11*time.Minute},
		"a drain without peers":  {settings: pod, drain: 5 * time.Hour, want: 11 * time.Minute},
		"outside of StatefulSet": {want: hang},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &Decommissioner{
				Members: memberOfThree(t, 0), Deadline: NewStopDeadline(&tc.settings),
				IsUp: func(topology.Ordinal) bool { return tc.peersUp },
			}
			signaled, cancel := context.WithCancel(t.Context())
			cancel()
			began := time.Now()
			err := d.Deadline.Enforce(signaled, func() error {
				for time.Since(began) < hang && wait.Sleep(t.Context(), 30*time.Second) {
					if time.Since(began) <= tc.drain {
						d.extendDeadline()
					}
				}
				return nil
			})
			abandoned := errors.Is(err, ErrStopDeadline)
			if took := time.Since(began); took != tc.want || abandoned != (tc.want < hang) {
				t.Errorf("%s: ended after %v with %v, want %v", name, took, err, tc.want)
			}
		})
	}
}
