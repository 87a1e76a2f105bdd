package guard

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// tokenCookie carries a bearer token for a browser's EventSource, which cannot set headers. Only the
// stream route accepts it, because browsers also attach cookies to requests from foreign pages.
const tokenCookie = "skein_token"

// errMalformed does not quote the header, which may be a secret without a scheme.
var errMalformed = fmt.Errorf(`%w: send one Authorization header, either "Basic BASE64(USER:PASSWORD)" or "Bearer TOKEN"`, topology.ErrUnauthenticated)

var errLineBreak = fmt.Errorf("%w: the user name or password contains a line break; check for a CRLF file or a missing echo -n", topology.ErrUnauthenticated)

// ParseAuthorization returns cr with the password or token of an Authorization header, which may
// be empty.
func ParseAuthorization(cr core.Credentials, header string) (core.Credentials, error) {
	scheme, value, _ := strings.Cut(header, " ")
	value = strings.TrimLeft(value, " ")
	switch {
	case header == "":
		return cr, nil
	case strings.EqualFold(scheme, "Bearer") && value != "":
		cr.Token = value
		return cr, nil
	case strings.EqualFold(scheme, "Basic"):
		pair, err := base64.StdEncoding.DecodeString(value)
		if bytes.ContainsAny(pair, "\r\n") {
			return cr, errLineBreak
		}
		if user, password, ok := strings.Cut(string(pair), ":"); err == nil && ok && user != "" {
			cr.User, cr.Password = user, password
			return cr, nil
		}
	}
	return cr, errMalformed
}

func credentialsOf(r *http.Request, route string) (core.Credentials, error) {
	cr := core.Credentials{RemoteAddr: r.RemoteAddr, Certificate: httpd.ConnOf(r.Context()).Certificate()}
	switch headers := r.Header["Authorization"]; {
	case len(headers) > 1:
		return cr, errMalformed
	case len(headers) == 1:
		return ParseAuthorization(cr, headers[0])
	case route == streamRoute:
		if cookie, err := r.Cookie(tokenCookie); err == nil {
			cr.Token = cookie.Value
		}
	}
	return cr, nil
}
