package members

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// NoPeer marks a request that came directly from a client.
const NoPeer topology.Ordinal = -1

// PeerOf returns the broker that forwarded the request, or NoPeer.
func PeerOf(ctx context.Context) topology.Ordinal {
	if via := core.CallerFrom(ctx).Via; via != nil {
		return *via
	}
	return NoPeer
}

// FromPeer reports whether another broker forwarded the request.
func FromPeer(ctx context.Context) bool { return core.CallerFrom(ctx).Via != nil }

// BrokerOf returns the broker that issued a poll id or event id.
func BrokerOf(id string) (topology.Ordinal, bool) {
	ordinal, _, found := strings.Cut(id, ".")
	n, err := strconv.ParseUint(ordinal, 10, 31)
	return topology.Ordinal(n), found && err == nil
}

// newPollIDPrefix returns a random prefix for a session's poll ids. It starts with the broker's
// ordinal, so that any broker can route an ack.
func (tb *Table) newPollIDPrefix() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%d.%x", tb.cfg.Cluster.Self, b)
}
