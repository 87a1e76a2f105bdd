package consumehttp

import (
	"fmt"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// decodeParam asks for keys and values as JSON, by their schemas.
const decodeParam = "decode"

// applyDecode adds a decoder to e if the query asks for one.
func (a *API) applyDecode(q url.Values, e *core.Encoding) error {
	decode, err := parseBool(q, decodeParam, false)
	switch {
	case !decode:
		return err
	case e.MediaType == codec.BinaryType, e.MediaType == codec.BatchType:
		return fmt.Errorf("%w decode: requires a JSON response; send Accept: %s", topology.ErrInvalid, codec.RecordsType)
	case a.cfg.NewDecoder == nil:
		return fmt.Errorf("%w decode: this broker has no schema registry", topology.ErrInvalid)
	}
	e.NewDecoder = a.cfg.NewDecoder
	// An older broker would ignore the parameter of a proxied request.
	return topology.RequireLevel(a.cfg.FeatureLevel(), topology.Level4, "decode=true")
}

// encodeDecode passes the choice of applyDecode on to a peer.
func encodeDecode(q url.Values, e core.Encoding) {
	if e.NewDecoder != nil {
		q.Set(decodeParam, "true")
	}
}
