package consumehttp

import (
	"net/http"
	"regexp"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// The ids that brokers issue: BROKER.SESSION-NUMBER. A core.PartialPollID continues after an @.
var (
	pollIDPattern  = regexp.MustCompile(`^\d+\.[0-9a-f]+-\d+(@.+)?$`)
	eventIDPattern = regexp.MustCompile(`^\d+\.s[0-9A-Z]+-\d+$`)
)

// checkPollAck rejects a poll that names something other than poll ids, such as JavaScript's
// "undefined". As an unknown id, that would commit nothing and get the same records forever.
func checkPollAck(r *http.Request, ack core.Ack) error {
	if isFromPeer(r) {
		return nil
	}
	if ack.Kind == core.AckID && !pollIDPattern.MatchString(ack.ID) {
		return core.Invalid("ack %q: must be the Skein-Poll-Id header of the last response that was processed, or none before the first", ack.ID)
	}
	for _, id := range ack.Prefetched {
		if !pollIDPattern.MatchString(id) {
			return core.Invalid("ahead %q: must be the Skein-Poll-Id header of a response", id)
		}
	}
	return nil
}

// checkAckID is checkPollAck for a commit, nack or goodbye, which may also name an event. id may be empty.
func checkAckID(r *http.Request, id string) error {
	if id == "" || isFromPeer(r) || pollIDPattern.MatchString(id) || eventIDPattern.MatchString(id) {
		return nil
	}
	return core.Invalid("ack %.64q: must be the Skein-Poll-Id header of a poll's response, or the id of a group stream's event", id)
}

// isFromPeer reports whether r was forwarded. The broker that the client contacted has checked it.
func isFromPeer(r *http.Request) bool { return httpd.CallerOf(r).Via != nil }
