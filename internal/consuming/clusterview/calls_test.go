package clusterview

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

func TestOutcomeOfSeveralBrokers(t *testing.T) {
	unknown, unavailable, conflict := topology.ErrOutcomeUnknown, topology.ErrUnavailable, topology.ErrConflict
	for _, c := range []struct{ a, b, want error }{
		{nil, nil, nil},
		{unavailable, unavailable, unavailable},
		{unavailable, conflict, conflict},
		{nil, conflict, conflict},
		{nil, unavailable, unknown},
		{nil, topology.ErrBusy, unknown},
		{unknown, unavailable, unknown},
		{unknown, conflict, unknown},
	} {
		for _, results := range [][]call.Result[call.None]{{{Err: c.a}, {Err: c.b}}, {{Err: c.b}, {Err: c.a}}} {
			if got := Outcome(results); !errors.Is(got, c.want) || c.want != unknown && errors.Is(got, unknown) {
				t.Errorf("%v and %v: got %v, want %v", results[0].Err, results[1].Err, got, c.want)
			}
		}
	}
}
