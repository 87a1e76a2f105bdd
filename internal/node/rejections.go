package node

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// rejections tracks peers that reject this broker's hello. Without it, cluster status would show
// them as down although they are running.
type rejections struct {
	mu sync.Mutex
	by map[topology.Ordinal]rejection
}

type rejection struct {
	at             time.Time // most recent; brokers redial every few seconds
	reason, detail string
}

// rejectionTTL is how long a rejection is reported unless it is repeated.
const rejectionTTL = 10 * time.Second

const versionRemedy = "Stop all brokers and start them with the newer release, or roll back the broker that was upgraded."

// record reports whether the peer's previous rejection had another reason, or has expired.
func (r *rejections) record(by topology.Ordinal, reason, detail string) (isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = map[topology.Ordinal]rejection{}
	}
	previous := r.by[by]
	r.by[by] = rejection{time.Now(), reason, detail}
	return previous.reason != reason || time.Since(previous.at) > rejectionTTL
}

// troubles returns the current rejections, sorted by ordinal.
func (r *rejections) troubles() []topology.Trouble {
	r.mu.Lock()
	defer r.mu.Unlock()
	var list []topology.Trouble
	for by, no := range r.by {
		if time.Since(no.at) > rejectionTTL {
			delete(r.by, by)
			continue
		}
		do := "Give all brokers the same list of hosts, and each an ordinal, an address and a data directory of its own."
		switch no.reason {
		case "cluster":
			do = "Correct the misplaced broker's host list, or give it a data directory of this cluster."
		case "version":
			do = versionRemedy
		}
		list = append(list, topology.Trouble{Peer: &by, What: fmt.Sprintf("rejected by broker %d: %s", by, no.detail), Do: do})
	}
	slices.SortFunc(list, func(a, b topology.Trouble) int { return int(*a.Peer - *b.Peer) })
	return list
}
