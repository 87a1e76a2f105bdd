package consuming

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"strings"
)

// assignmentOf is a hash of the partitions that the member of ses owns, as this broker computes them: the same at all brokers
// that know the same members and topics.
func (s *Service) assignmentOf(ses *session) uint64 {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	subs := slices.Clone(ses.subs)
	slices.SortFunc(subs, func(a, b *subscription) int { return strings.Compare(a.name, b.name) })
	sum := fnv.New64a()
	var word [8]byte
	for _, sub := range subs {
		if !sub.bound {
			continue
		}
		if s.reassign(sub); !sub.bound || ses.gone {
			continue
		}
		mask := sub.owners.mask(ses.member.id)
		if mask == nil {
			continue
		}
		_, _ = sum.Write([]byte(sub.name)) // never fails, here and below
		_, _ = sum.Write(sub.topic.ID[:])  // lets clients notice a re-created topic
		for _, w := range mask {
			binary.BigEndian.PutUint64(word[:], w)
			_, _ = sum.Write(word[:])
		}
	}
	return sum.Sum64()
}
