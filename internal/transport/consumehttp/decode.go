package consumehttp

import (
	"cmp"
	"fmt"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Parameters that change how a JSON response represents records.
const (
	decodeParam = "decode" // keys and values as JSON, by their schemas
	rawParam    = "raw"    // see core.Encoding.Raw
)

// applyDecode applies decodeParam and rawParam to e.
func (a *API) applyDecode(q url.Values, e *core.Encoding) error {
	decode, err := httpd.ParseBool(q, decodeParam, false)
	raw, rawErr := httpd.ParseBool(q, rawParam, false)
	switch err = cmp.Or(err, rawErr); {
	case err != nil, !decode && !raw:
		return err
	case decode && raw:
		return fmt.Errorf("%w query: decode and raw cannot be combined", topology.ErrInvalid)
	case raw && (e.MediaType == codec.BinaryType || e.MediaType == codec.BatchType):
		return nil // these always have the exact bytes
	case raw:
		e.Raw = true
		return nil
	case e.MediaType == codec.BinaryType, e.MediaType == codec.BatchType:
		return fmt.Errorf("%w decode: requires a JSON response; send Accept: %s", topology.ErrInvalid, codec.RecordsType)
	case a.cfg.NewDecoder == nil:
		return fmt.Errorf("%w decode: this broker has no schema registry", topology.ErrInvalid)
	}
	e.NewDecoder = a.cfg.NewDecoder
	return nil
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
