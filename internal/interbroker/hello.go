package interbroker

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// hello opens each connection, in both directions. What a later version adds is ignored by earlier ones.
type hello struct {
	Cluster  uuid.UUID           `json:"cluster"` // zero before genesis is known (O11)
	Lowest   int                 `json:"lowest"`  // versions of the protocol that the sender speaks
	Highest  int                 `json:"highest"`
	Features []string            `json:"features,omitempty"` // for what a number is too coarse; none yet
	Broker   topology.BrokerInfo `json:"broker"`
	To       topology.Ordinal    `json:"to"`                // whom the sender means to speak to
	Purpose  string              `json:"purpose,omitempty"` // of a data connection
	Digest   *topology.Digest    `json:"digest,omitempty"`  // from version 2 on, on the gossip port (O13)

	Refused string `json:"refused,omitempty"` // in an answer on the data port: the reason
	Detail  string `json:"detail,omitempty"`
}

const (
	maxHello     = 1 << 20  // bytes on the gossip port, with a digest: 12288 ranges and thousands of superseded disks
	maxDataHello = 32 << 10 // bytes on the data port, where there is no digest
	maxFeatures  = 64
)

// decodeHello checks what can be checked without knowing who reads.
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

// ReasonAdmission is the reason when the owner of a broker does not admit a peer (O12).
const ReasonAdmission = "admission"

// Reasons of refusals, in answers, logs and metrics.
const (
	reasonCluster   = "cluster"
	reasonVersion   = "version"
	reasonOrdinal   = "ordinal"
	reasonAdmission = ReasonAdmission
	reasonMalformed = "malformed"
	reasonTwice     = "twice" // another broker answers at the address of the peer
	reasonTLS       = "tls"
	reasonCrowd     = "crowd" // too many connections without a hello; those are cut without a word
	reasonFrame     = "frame" // of log lines only
)

// refusal tells why a peer is not talked to.
type refusal struct {
	reason string
	detail string
	theirs bool // the peer refused this broker
}

func (r *refusal) Error() string {
	if r.theirs {
		return "rejected by the peer (" + r.reason + "): " + r.detail
	}
	return "rejected (" + r.reason + "): " + r.detail
}

// lowestVersion returns the oldest protocol version that this broker accepts. It rises with the
// required feature level, which locks out older releases even if their disk is empty.
func (g *gossiper) lowestVersion(self topology.BrokerInfo) int {
	if required := self.Levels.Required; required > topology.Level1 {
		return int(required) + 1
	}
	return g.opt.LowestVersion
}

// greet is the hello of this broker to a peer.
func (g *gossiper) greet(to topology.Ordinal) hello {
	self := g.self()
	return hello{Cluster: self.Cluster, Lowest: g.lowestVersion(self), Highest: g.opt.HighestVersion, Broker: self, To: to}
}

// greetWithDigest adds what is known of generations, for peers that may speak version 2.
func (g *gossiper) greetWithDigest(to topology.Ordinal, version int) hello {
	h := g.greet(to)
	if version >= 2 && g.digest != nil {
		d := g.digest()
		h.Digest = &d
	}
	return h
}

// check judges the hello of a peer, and tells the version to speak. want is whom this broker dialed; negative when the peer
// dialed.
func (g *gossiper) check(h hello, want topology.Ordinal) (version int, no *refusal) {
	self := g.self()
	version = min(h.Highest, g.opt.HighestVersion)
	switch {
	case h.Cluster != uuid.Nil && self.Cluster != uuid.Nil && h.Cluster != self.Cluster:
		return 0, &refusal{reason: reasonCluster, detail: fmt.Sprintf("broker %d at %s belongs to cluster %s, broker %d to cluster %s",
			h.Broker.Ordinal, h.Broker.Host, h.Cluster, self.Ordinal, self.Cluster)}
	case version < max(h.Lowest, g.lowestVersion(self)):
		return 0, &refusal{reason: reasonVersion, detail: fmt.Sprintf("broker %d supports interbroker protocol versions %d to %d, broker %d supports %d to %d",
			h.Broker.Ordinal, h.Lowest, h.Highest, self.Ordinal, g.lowestVersion(self), g.opt.HighestVersion)}
	case want >= 0 && h.Broker.Ordinal != want, h.To != self.Ordinal, h.Broker.Ordinal == self.Ordinal:
		return 0, &refusal{reason: reasonOrdinal, detail: fmt.Sprintf("broker %d at %s dialed broker %d, but this is broker %d; every broker needs the same list of hosts",
			h.Broker.Ordinal, h.Broker.Host, h.To, self.Ordinal)}
	}
	if want < 0 {
		if no := g.vouch(h.Broker); no != nil {
			return 0, no
		}
	}
	if g.admit != nil {
		if err := g.admit(h.Broker); err != nil {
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

// refused counts a refusal, and logs it once for each peer and reason until a hello with that peer succeeds.
func (g *gossiper) refused(peer topology.Ordinal, addr string, no *refusal) {
	g.metrics.refusal(no)
	if no.theirs && g.onRefused != nil {
		g.onRefused(peer, no.reason, no.detail)
	}
	if !g.firstOf(refusalKey{peer, no.reason, no.theirs}) {
		return
	}
	msg := "peer rejected"
	if no.theirs {
		msg = "rejected by peer"
	}
	g.log.Warn().Int("peer", int(peer)).Str("address", addr).Str("reason", no.reason).Str("detail", no.detail).Msg(msg)
}

// firstOf tells whether something is to be logged: it was not in the last ten minutes. Whoever is in no list of brokers is
// one and the same, so that strangers fill neither memory nor the log.
func (g *gossiper) firstOf(key refusalKey) bool {
	if _, listed := g.host(key.peer); !listed {
		key.peer = -1
	}
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if at, known := g.refusals[key]; known && now.Sub(at) < sayAgain {
		return false
	}
	g.refusals[key] = now
	return true
}

// sayAgain is how long after a line of the log that of another such refusal follows.
const sayAgain = 10 * time.Minute

// greeted forgets the refusals of a peer; those by the peer only when it has accepted the hello of this broker.
func (g *gossiper) greeted(peer topology.Ordinal, dialed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for key := range g.refusals {
		if key.peer == peer && key.reason != reasonTwice && key.reason != reasonFrame && (dialed || !key.theirs) {
			delete(g.refusals, key)
		}
	}
}

func asRefusal(err error) *refusal {
	var no *refusal
	if errors.As(err, &no) {
		return no
	}
	return nil
}

// sameRun tells whether two hellos come from one start of one disk of a broker.
func sameRun(a, b topology.BrokerInfo) bool {
	return a.Ordinal == b.Ordinal && a.Disk == b.Disk && a.Run == b.Run
}

// vouch refuses a hello of another run than the one that is up, if the latter still answers where the list of brokers has
// the peer: the list says who a broker is, so a second one with its ordinal ends nothing. Where nobody answers, or the one
// who says hello, that one is believed.
func (g *gossiper) vouch(info topology.BrokerInfo) *refusal {
	l := g.link(info.Ordinal)
	if l == nil {
		return nil
	}
	if s := l.session(); s == nil || sameRun(s.info, info) {
		return nil
	}
	l.vouching.Lock() // one dial at a time, however many come
	defer l.vouching.Unlock()
	s := l.session()
	if s == nil || sameRun(s.info, info) || g.ctx.Err() != nil {
		return nil
	}
	host, listed := g.host(info.Ordinal)
	if !listed {
		return nil
	}
	again, err := l.connect(host, g.cfg.FailureTimeout/2)
	if err != nil {
		return nil
	}
	again.close()
	if !sameRun(again.info, s.info) {
		return nil
	}
	return &refusal{reason: reasonTwice, detail: fmt.Sprintf("broker %d responds at %s as incarnation %s, but this is incarnation %s at %s: two brokers have this ordinal",
		info.Ordinal, s.info.Host, s.info.Run, info.Run, info.Host)}
}

// supersedes tells whether a is another run of the broker of b, and not one that started before it.
func supersedes(a, b topology.BrokerInfo) bool {
	return a.Ordinal == b.Ordinal && !sameRun(a, b) && (a.Disk != b.Disk || a.Start >= b.Start)
}
