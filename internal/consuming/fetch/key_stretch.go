package fetch

import "github.com/skeinmq/skein/internal/core/topology"

// A full filter has 20 bits for each term, and errs for about one absent term in 10,000. Each error costs a
// reader a stretch, and is the only such cost that grows with the log.
const (
	filterWords  = 124 // makes a stretch 1 KiB
	filterBits   = 64 * filterWords
	filterTerms  = filterBits / 20
	filterProbes = 12

	// stretchBytes is about how much of a log a reader decodes to find one record.
	stretchBytes = 128 << 10
)

// stretch is a Bloom filter of the keys in the offsets [from, to) of a log. Its size is fixed, so it can
// take further records until it is full. That covers the end of a growing log.
type stretch struct {
	from, to topology.Offset
	bytes    int64 // of the records
	records  int32
	terms    int32 // distinct ones
	filter   [filterWords]uint64
}

func (s *stretch) isFull() bool { return s.terms >= filterTerms || s.bytes >= stretchBytes }

// add adds a term of the last record or of a later one.
func (s *stretch) add(t keyTerm) {
	if t.offset >= s.to {
		s.to = t.offset + 1
		s.bytes += int64(max(1, t.size))
		s.records++
	}
	if s.mayHave(t.hash) {
		return
	}
	s.terms++
	for i := range uint32(filterProbes) {
		word, bit := probe(t.hash, i)
		s.filter[word] |= bit
	}
}

func (s *stretch) mayHave(hash uint64) bool {
	for i := range uint32(filterProbes) {
		word, bit := probe(hash, i)
		if s.filter[word]&bit == 0 {
			return false
		}
	}
	return true
}

// probe returns bit i of a hash, by double hashing with its halves.
func probe(hash uint64, i uint32) (word uint32, bit uint64) {
	n := (uint32(hash) + i*uint32(hash>>32)) % filterBits
	return n / 64, 1 << (n % 64)
}
