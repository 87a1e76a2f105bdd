package httpd

import (
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ReadJSON reads a body of up to limit bytes into v. The errors are those of ReadBody and DecodeJSON.
func ReadJSON(w http.ResponseWriter, r *http.Request, limit int64, v any) error {
	body, release, err := ReadBody(w, r, limit)
	if err != nil {
		return err
	}
	defer release()
	return DecodeJSON(body, v)
}

// DecodeJSON reads body, one JSON value, into v. An unknown or repeated field is an error. Errors match
// topology.ErrInvalid.
func DecodeJSON(body []byte, v any) error {
	if err := requestjson.Unmarshal(body, v, requestjson.RejectUnknown); err != nil {
		return fmt.Errorf("%w body: %w", topology.ErrInvalid, err)
	}
	return nil
}
