package clusterview

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fakeLeader leads every range in the given generation, and a quorum confirms it.
type fakeLeader struct {
	Quorum
	version topology.Version
}

func (l *fakeLeader) Lead(token.Token) (topology.Version, error) { return l.version, nil }

func (*fakeLeader) Confirm(context.Context, token.Token, time.Time) error { return nil }

func TestP12ConfirmationHoldsForOneGeneration(t *testing.T) {
	for reelections, want := range []error{nil, ErrNotConfirmed} {
		leader := &fakeLeader{version: 1}
		v := View{Config{Leadership: leader, Quorum: leader}}
		err := v.Confirmed(t.Context(), &topology.Topic{Partitions: 1}, 0, time.Now(), func() error {
			leader.version += topology.Version(reelections)
			return nil
		})
		if !errors.Is(err, want) {
			t.Errorf("%d re-elections during the read: got %v, want %v", reelections, err, want)
		}
	}
}
