package native

import (
	"bytes"
	"context"
	"encoding/gob"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// standingsPerCall keeps a call below the size limit for peer calls, even with the longest names.
const standingsPerCall = 4096

// fewStandings is the length from which a buffer gets its full size, to save repeated copying.
const fewStandings = 256

// maxSendFailures is the number of failed calls after which a reporter skips a peer.
const maxSendFailures = 2

// reporter passes the standings of one refresh to their holders, and buffers at most
// standingsPerCall for each.
type reporter struct {
	m        *Monitor
	live     []topology.Ordinal
	pending  map[topology.Ordinal][]Standing
	failures map[topology.Ordinal]int

	group   string // of the last standing
	holders []topology.Ordinal
}

func (r *reporter) add(ctx context.Context, s Standing) {
	if r.live == nil {
		r.live, r.pending, r.failures = r.m.live(), map[topology.Ordinal][]Standing{}, map[topology.Ordinal]int{}
	}
	if s.Group != r.group {
		r.group, r.holders = s.Group, r.m.holders(s.Group, r.live)
	}
	for _, to := range r.holders {
		if len(r.pending[to]) == standingsPerCall {
			r.flush(ctx, to)
		}
		if len(r.pending[to]) == fewStandings {
			r.pending[to] = slices.Grow(r.pending[to], standingsPerCall-fewStandings)
		}
		r.pending[to] = append(r.pending[to], s)
	}
}

func (r *reporter) flush(ctx context.Context, to topology.Ordinal) {
	if to == r.m.cfg.Self {
		r.m.take(ctx, r.pending[to])
	} else if r.failures[to] < maxSendFailures {
		if err := r.m.send(ctx, to, r.pending[to]); err != nil {
			r.failures[to]++
			r.m.cfg.Logger.Debug().Err(err).Int("peer", int(to)).Msg("cannot send group offsets to peer")
		}
	}
	r.pending[to] = r.pending[to][:0]
}

// send reports at most standingsPerCall standings to a peer that holds their groups.
func (m *Monitor) send(ctx context.Context, to topology.Ordinal, list []Standing) error {
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(list); err != nil {
		return err
	}
	_, err := m.standingsCall.At(ctx, to, body.Bytes())
	return err
}
