package consuming

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A consumer chooses its ack mode when it registers. In implicit mode, a request without an ack
// acknowledges the previous response if the connection appears to have delivered it. In explicit
// mode, only a request that names a poll id or offsets commits.
//
// A membership can change from implicit to explicit but never back, so brokers merge the mode with
// a logical OR and need no ordering between registrations:
//
//  1. A registration succeeds once a majority of brokers knows it, including its mode.
//  2. A restarted broker fetches the member, with its mode, before serving it (fetchMember).
//  3. A broker that missed the change learns of it from the majority that it consults before an
//     implicit commit (settlePeers), or from the periodic member digest.

var (
	errBareCommit = fmt.Errorf("%w commit: with ackMode=explicit, pass the Skein-Poll-Id as ack, or a body with positions", topology.ErrInvalid)
	errBareNack   = fmt.Errorf("%w nack: with ackMode=explicit, pass the Skein-Poll-Id as ack, or a body with records", topology.ErrInvalid)
)

// requireExplicitAcks switches ses to explicit mode. Responses that are already open can then be
// committed only by name. The caller does not hold group.mu.
func (ses *session) requireExplicitAcks() {
	if !ses.explicit.Swap(true) {
		ses.markStale()
	}
}
