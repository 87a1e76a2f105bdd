//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/net/http2"
)

// hello opens each connection, in both directions. A receiver ignores unknown fields.
type hello struct {
	Cluster  uuid.UUID           `json:"cluster"` // zero before genesis is known (O11)
	Lowest   int                 `json:"lowest"`  // protocol versions that the sender supports
	Highest  int                 `json:"highest"`
	Features []string            `json:"features,omitempty"` // reserved for capabilities within a version
	Broker   topology.BrokerInfo `json:"broker"`
	To       topology.Ordinal    `json:"to"`                // the intended recipient
	Purpose  string              `json:"purpose,omitempty"` // of a data connection
	Digest   *topology.Digest    `json:"digest,omitempty"`  // on the gossip port (O13)

	// For probes and relays (O23).
	Relayed bool         `json:"relayed,omitempty"` // the connection passes through another broker
	Target  *relayTarget `json:"target,omitempty"`  // of a relay
	Padding string       `json:"padding,omitempty"` // of a probe

	Refused string `json:"refused,omitempty"` // the reason, in a response on the data port
	Detail  string `json:"detail,omitempty"`
}

const (
	maxHello     = 1 << 20  // bytes on the gossip port, with a digest: 12288 ranges and thousands of superseded disks
	maxDataHello = 32 << 10 // bytes on the data port, where there is no digest
	maxFeatures  = 64
)

// source returns the dialer's address, or an empty one if nc comes from a relay.
func (h hello) source(nc net.Conn) net.Addr {
	if h.Relayed {
		return &net.TCPAddr{}
	}
	return nc.RemoteAddr()
}

// decodeHello makes the checks that do not depend on the recipient.
func decodeHello(b []byte) (hello, error) {
	var h hello
	if err := json.Unmarshal(b, &h); err != nil {
		return hello{}, fmt.Errorf("%w: hello: %w", errMessage, err)
	}
	if h.Refused != "" {
		h.Detail = clip(h.Detail)
		return h, nil
	}
	if h.Lowest < 1 || h.Highest < h.Lowest || len(h.Features) > maxFeatures {
		return hello{}, fmt.Errorf("%w: hello with versions %d to %d and %d features", errMessage, h.Lowest, h.Highest, len(h.Features))
	}
	if o := h.Broker.Ordinal; o < 0 || o >= token.MaxSize {
		return hello{}, fmt.Errorf("%w: hello with ordinal %d", errMessage, o)
	}
	if h.Broker.Run == uuid.Nil {
		return hello{}, fmt.Errorf("%w: hello without an incarnation ID", errMessage)
	}
	h.Broker.Cluster = h.Cluster
	return h, nil
}

// ReasonAdmission means that the check of SetAdmission rejected a peer (O12).
const ReasonAdmission = "admission"

// Reasons for rejections, in responses, logs and metrics.
const (
	reasonCluster   = "cluster"
	reasonVersion   = "version"
	reasonOrdinal   = "ordinal"
	reasonAdmission = ReasonAdmission
	reasonMalformed = "malformed"
	reasonTwice     = "twice" // another incarnation responds at the peer's address
	reasonTLS       = "tls"
	reasonCrowd     = "crowd"     // too many connections without a hello; they get no response
	reasonWithdrawn = "withdrawn" // the recipient has a stalled disk (O22)
	reasonPath      = "path"      // the direct path carries no data (O23)
	reasonFrame     = "frame"     // only in logs
	reasonDial      = "dial"      // only to limit the log of failed dials
)

// refusal is the rejection of a hello.
type refusal struct {
	reason string
	detail string
	theirs bool // the peer rejected this broker
}

func (r *refusal) Error() string {
	if r.theirs {
		return "rejected by the peer (" + r.reason + "): " + r.detail
	}
	return "rejected (" + r.reason + "): " + r.detail
}

// handshaker dials peers, exchanges and checks hellos, and logs rejections.
type handshaker struct {
	*env
	transport *http2.Transport
	names     *resolver

	mu       sync.Mutex
	refusals map[refusalKey]time.Time // when each was last logged
}

// lowestVersion returns the oldest protocol version that this broker accepts. It rises with the
// required feature level, which locks out older releases even if their disk is empty.
func (hs *handshaker) lowestVersion(self topology.BrokerInfo) int {
	return max(hs.opt.LowestVersion, int(self.Levels.Required)+1)
}

// greet returns this broker's hello to a peer.
func (hs *handshaker) greet(to topology.Ordinal) hello {
	self := hs.self()
	return hello{Cluster: self.Cluster, Lowest: hs.lowestVersion(self), Highest: hs.opt.HighestVersion, Broker: self, To: to}
}

// greetWithDigest adds the digest of known generations.
func (hs *handshaker) greetWithDigest(to topology.Ordinal) hello {
	h := hs.greet(to)
	if hs.digest != nil {
		d := hs.digest()
		h.Digest = &d
	}
	return h
}

// check validates a peer's hello and returns the protocol version to use. If this broker dialed, want is
// the expected ordinal. Otherwise want is negative, and checkIncarnation must accept the peer too.
func (hs *handshaker) check(h hello, want topology.Ordinal, checkIncarnation func(topology.BrokerInfo) *refusal) (version int, no *refusal) {
	self := hs.self()
	version = min(h.Highest, hs.opt.HighestVersion)
	switch {
	case h.Cluster != uuid.Nil && self.Cluster != uuid.Nil && h.Cluster != self.Cluster:
		return 0, &refusal{reason: reasonCluster, detail: fmt.Sprintf("broker %d at %s belongs to cluster %s, broker %d to cluster %s",
			h.Broker.Ordinal, h.Broker.Host, h.Cluster, self.Ordinal, self.Cluster)}
	case version < max(h.Lowest, hs.lowestVersion(self)):
		return 0, &refusal{reason: reasonVersion, detail: fmt.Sprintf("brokers %d (release %q) and %d (release %q) cannot run in one cluster: "+
			"they support interbroker protocol versions %d to %d and %d to %d",
			h.Broker.Ordinal, h.Broker.Version, self.Ordinal, self.Version, h.Lowest, h.Highest, hs.lowestVersion(self), hs.opt.HighestVersion)}
	case want >= 0 && h.Broker.Ordinal != want, h.To != self.Ordinal, h.Broker.Ordinal == self.Ordinal:
		return 0, &refusal{reason: reasonOrdinal, detail: fmt.Sprintf("broker %d at %s dialed broker %d, but this is broker %d; every broker needs the same list of hosts",
			h.Broker.Ordinal, h.Broker.Host, h.To, self.Ordinal)}
	}
	if detail := hs.withdrawal.Load(); detail != nil && h.Purpose != relayPurpose {
		return 0, &refusal{reason: reasonWithdrawn, detail: *detail}
	}
	if run, _ := hs.brokenPaths.Load(h.Broker.Ordinal); run == h.Broker.Run && !h.Relayed {
		return 0, &refusal{reason: reasonPath, detail: fmt.Sprintf("broker %d cannot exchange large messages with the data port of broker %d",
			self.Ordinal, h.Broker.Ordinal)}
	}
	if want < 0 {
		if no := checkIncarnation(h.Broker); no != nil {
			return 0, no
		}
	}
	if hs.admit != nil {
		if err := hs.admit(h.Broker); err != nil {
			return 0, &refusal{reason: reasonAdmission, detail: err.Error()}
		}
	}
	return version, nil
}

type refusalKey struct {
	peer   topology.Ordinal
	reason string
	theirs bool
}

// refused counts a rejection, and logs it once for each peer and reason until a hello succeeds.
func (hs *handshaker) refused(peer topology.Ordinal, addr string, no *refusal) {
	hs.metrics.refusal(no)
	if no.theirs && no.reason != reasonWithdrawn && no.reason != reasonPath && hs.onRefused != nil {
		hs.onRefused(peer, no.reason, no.detail)
	}
	if !hs.firstOf(refusalKey{peer, no.reason, no.theirs}) {
		return
	}
	msg := "peer rejected"
	if no.theirs {
		msg = "rejected by peer"
	}
	hs.log.Warn().Int("peer", int(peer)).Str("address", addr).Str("reason", no.reason).Str("detail", no.detail).Msg(msg)
}

// firstOf reports whether a rejection should be logged. Unlisted peers share one key, so they fill neither
// memory nor the log.
func (hs *handshaker) firstOf(key refusalKey) bool {
	if _, listed := hs.host(key.peer); !listed {
		key.peer = -1
	}
	now := time.Now()
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if at, known := hs.refusals[key]; known && now.Sub(at) < sayAgain {
		return false
	}
	hs.refusals[key] = now
	return true
}

// sayAgain is the time between log lines for the same rejection.
const sayAgain = 10 * time.Minute

// greeted forgets this broker's rejections of a peer and, if this broker dialed, the peer's rejections of
// it.
func (hs *handshaker) greeted(peer topology.Ordinal, dialed bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for key := range hs.refusals {
		if key.peer == peer && key.reason != reasonTwice && key.reason != reasonFrame && (dialed || !key.theirs) {
			delete(hs.refusals, key)
		}
	}
}

func asRefusal(err error) *refusal {
	no, _ := errors.AsType[*refusal](err)
	return no
}

// sameRun reports whether two hellos come from the same incarnation.
func sameRun(a, b topology.BrokerInfo) bool {
	return a.Ordinal == b.Ordinal && a.Disk == b.Disk && a.Run == b.Run
}

// supersedes reports whether a is another incarnation of b's broker that did not start before b.
func supersedes(a, b topology.BrokerInfo) bool {
	return a.Ordinal == b.Ordinal && !sameRun(a, b) && (a.Disk != b.Disk || a.Start >= b.Start)
}

// takeDigest passes the digest of a hello to the ownership handler, like a Digest call (O13).
func (hs *handshaker) takeDigest(from topology.Ordinal, d topology.Digest) {
	if hs.ownership == nil {
		return
	}
	hs.work.start(func() {
		ctx, cancel := context.WithTimeout(hs.ctx, hs.opt.CallTimeout)
		defer cancel()
		_, err := hs.ownership.OnRemoteDigest(ctx, from, d)
		if err != nil {
			hs.log.Debug().Err(err).Int("peer", int(from)).Msg("failed to process the digest in a hello")
		}
	})
}
