package consumehttp

import (
	"cmp"
	"fmt"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// Parameters that change how a JSON response represents records.
const (
	decodeParam = "decode" // keys and values as JSON, by their schemas
	rawParam    = "raw"    // see core.Encoding.Raw
)

// applyDecode applies decodeParam and rawParam to e. It checks the feature level, because an older
// broker would ignore them in a proxied request.
func (a *API) applyDecode(q url.Values, e *core.Encoding) error {
	decode, err := parseBool(q, decodeParam, false)
	raw, rawErr := parseBool(q, rawParam, false)
	switch err = cmp.Or(err, rawErr); {
	case err != nil, !decode && !raw:
		return err
	case decode && raw:
		return fmt.Errorf("%w query: decode and raw cannot be combined", topology.ErrInvalid)
	case raw && (e.MediaType == codec.BinaryType || e.MediaType == codec.BatchType):
		return nil // these always have the exact bytes
	case raw:
		e.Raw = true
		return topology.RequireLevel(a.cfg.FeatureLevel(), topology.Level5, "raw=true")
	case e.MediaType == codec.BinaryType, e.MediaType == codec.BatchType:
		return fmt.Errorf("%w decode: requires a JSON response; send Accept: %s", topology.ErrInvalid, codec.RecordsType)
	case a.cfg.NewDecoder == nil:
		return fmt.Errorf("%w decode: this broker has no schema registry", topology.ErrInvalid)
	}
	e.NewDecoder = a.cfg.NewDecoder
	return topology.RequireLevel(a.cfg.FeatureLevel(), topology.Level4, "decode=true")
}

// encodeDecode passes the choice of applyDecode on to a peer.
func encodeDecode(q url.Values, e core.Encoding) {
	if e.NewDecoder != nil {
		q.Set(decodeParam, "true")
	}
	if e.Raw {
		q.Set(rawParam, "true")
	}
}
