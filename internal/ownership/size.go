package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// clusterSize tracks N, the number of brokers (R4). Ordinals from N up are decommissioning.
type clusterSize struct {
	*knowledge

	latest       Size      // the highest epoch seen from discovery, a peer or a decision
	resizedAt    time.Time // when latest.N last changed in a formed cluster
	discovered   Size      // from this broker's discovery
	discoveredAt time.Time // when discovered.N last changed
	reported     Size      // to the proposer of genesis, if N is not 0 (O11); persisted
}

// current returns the size that this broker uses. Before genesis, a reported size holds until
// discovery has a higher epoch, and for good once this broker has promised (O11).
func (s *clusterSize) current() Size {
	switch {
	case s.history.Formed():
		return s.latest
	case s.reported.N != 0 && (s.discovered.Epoch <= s.reported.Epoch || !s.isNew()):
		return s.reported
	}
	return s.discovered
}

func (s *clusterSize) n() int { return s.current().N }

// isNew reports whether this database has never promised, accepted or learned anything (O11).
func (s *clusterSize) isNew() bool { return !s.history.Formed() && len(s.registers) == 0 }

func (s *clusterSize) decommissioning(o topology.Ordinal) bool { return int(o) >= s.n() }

// namesDecommissioning reports whether one of g's replicas is decommissioning.
func (s *clusterSize) namesDecommissioning(g *topology.Generation) bool {
	return slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return s.decommissioning(r.Ordinal) })
}

// discover records a size from discovery. It returns false if the size is invalid or outdated.
func (s *clusterSize) discover(size Size) bool {
	if size.N < 1 || size.N > token.MaxSize {
		return false
	}
	if size.Epoch < s.discovered.Epoch {
		s.log(Warn, "ignoring an outdated broker count from discovery", Field{"brokers", size.N}, Field{"epoch", size.Epoch})
		return false
	}
	if size.N != s.discovered.N {
		s.discoveredAt = s.now
	}
	s.discovered = size
	s.observe(size.N, size.Epoch)
	return true
}

// observe keeps the size with the highest epoch. At equal epochs the larger one wins, so that brokers
// with different lists do not take ranges from each other indefinitely.
func (s *clusterSize) observe(n int, epoch int64) {
	if n < 1 || n > token.MaxSize || epoch < s.latest.Epoch || epoch == s.latest.Epoch && n <= s.latest.N {
		return
	}
	was := s.latest.N
	s.latest = Size{n, epoch}
	if n != was && s.history.Formed() {
		s.resizedAt = s.now
		s.log(Info, "broker count changed", Field{"from", was}, Field{"to", n}, Field{"epoch", epoch})
		if s.decommissioning(s.cfg.Self) {
			s.log(Warn, "this broker is being decommissioned; handing over its ranges")
		}
	}
}

// observeDecision observes the size in a decision. It may be old, so only a higher epoch counts.
func (s *clusterSize) observeDecision(d *topology.Decision) {
	for i := range d.Next {
		if g := &d.Next[i]; g.Epoch > s.latest.Epoch {
			s.observe(g.ClusterSize, g.Epoch)
		}
	}
}

// pinForGenesis persists the size that this broker reports to the proposer of genesis, so that a
// restart with other settings does not change it (O11).
func (s *clusterSize) pinForGenesis(from topology.Ordinal, b topology.BrokerInfo) {
	if size := s.current(); from == 0 && s.isNew() && b.New && b.Size == size.N && s.reported != size {
		s.reported = size
		s.persist([]KV{{[]byte(sizeKey), encode(size)}})
	}
}
