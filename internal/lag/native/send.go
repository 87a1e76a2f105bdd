package native

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// callStandingsGob is callStandings with a gob body, which is much cheaper to decode than JSON.
const callStandingsGob = "lag/standings-gob"

// standingsPerCall keeps a call below the size limit for peer calls, even with the longest names.
const standingsPerCall = 4096

// send reports standings to a peer that holds their groups.
func (m *Monitor) send(ctx context.Context, to topology.Ordinal, list []Standing) {
	for part := range slices.Chunk(list, standingsPerCall) {
		var body bytes.Buffer
		name, encode := callStandings, json.NewEncoder(&body).Encode
		if m.cfg.PeersReadGob != nil && m.cfg.PeersReadGob() {
			name, encode = callStandingsGob, gob.NewEncoder(&body).Encode
		}
		err := encode(part)
		if err == nil {
			_, err = m.call(ctx, to, name, body.Bytes())
		}
		if err != nil {
			m.cfg.Logger.Debug().Err(err).Int("peer", int(to)).Msg("cannot send group offsets to peer")
		}
	}
}

// receiver returns the handler for one encoding of send.
func (m *Monitor) receiver(decode func([]byte, any) error) Handler {
	return func(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
		var list []Standing
		if err := decode(body, &list); err != nil {
			return nil, fmt.Errorf("%w group offsets: %w", topology.ErrInvalid, err)
		}
		m.take(ctx, list)
		return nil, nil
	}
}

func decodeGob(b []byte, v any) error { return gob.NewDecoder(bytes.NewReader(b)).Decode(v) }
