package sqs

import (
	"net/http"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	// maxBodyBytes leaves space for a message of 1 MiB in which every character is escaped.
	maxBodyBytes  = 8 << 20
	defaultRegion = "us-east-1"
)

// session is an authenticated request.
type session struct {
	request *http.Request // its context ends if the credentials are revoked
	caller  core.Caller
	region  string // for ARNs
	body    []byte // valid until close

	releaseBody func()
}

// signIn authenticates r and reads its body. The caller must close the session.
func (s *Server) signIn(w http.ResponseWriter, r *http.Request) (*session, error) {
	if s.cfg.Guard != nil {
		return nil, errAccessDenied.withMessage("This cluster requires authentication.")
	}
	session := &session{request: r, caller: httpd.CallerOf(r), region: defaultRegion}
	if err := session.readBody(w); err != nil {
		return nil, err
	}
	return session, nil
}

// readBody charges the request to its principal, and reads its body.
func (s *session) readBody(w http.ResponseWriter) (err error) {
	var responseBytes int64
	if operations[operationName(s.request)].isList {
		responseBytes = fair.Unknown
	}
	if err := httpd.Admit(w, s.request, s.caller.Principal, responseBytes); err != nil {
		return err
	}
	s.body, s.releaseBody, err = httpd.HoldBody(w, s.request, maxBodyBytes)
	return err
}

func (s *session) close() { s.releaseBody() }
