package guard

import (
	"encoding/base64"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func TestBasicPasswordEncodings(t *testing.T) {
	for _, tc := range []struct {
		sent, want string
		err        error
	}{
		{"bär", "bär", nil},
		{"b\xe4r", "b\xe4r", nil},
		{"bar\r", "", errLineBreak},
		{"bar\n", "", errLineBreak},
	} {
		cr, err := ParseAuthorization(core.Credentials{}, "Basic "+base64.StdEncoding.EncodeToString([]byte("u:"+tc.sent)))
		if cr.Password != tc.want || !errors.Is(err, tc.err) {
			t.Errorf("%q: got %q, %v; want %q, %v", tc.sent, cr.Password, err, tc.want, tc.err)
		}
	}
}
