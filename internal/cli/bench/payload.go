package bench

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"sync"
)

// MinSize is the smallest record: what a payload says of itself takes up to this many bytes.
const MinSize = 96

const poolSize = 4 << 20

// smallSize is where records have noise for text: what their stamps have in common compresses well enough already.
const smallSize = 400

// maxSeq bounds the numbers of a key, and so the memory of a Checker.
const maxSeq = 1 << 30

// Stamp is what a payload says of itself. Key and Seq are the key and how many records of it came before in the run;
// without keys each connection counts as a key. Due is when the record was due to be sent, µs since the epoch.
type Stamp struct {
	Run string
	Key string
	Seq uint64
	Due int64
}

// Keyless keys begin with this: their records go to any partition, so only their number is checked, not their order.
const keylessPrefix = '~'

// AppendPayload appends a record of size bytes (at least MinSize) to dst: JSON that begins with the stamp, filled up with
// text that zstd makes about half as large, different in each record. r draws where in the pool of text it comes from.
func AppendPayload(dst []byte, s Stamp, size int, r *rand.Rand) []byte {
	start := len(dst)
	dst = append(dst, `{"r":"`...)
	dst = append(dst, s.Run...)
	dst = append(dst, `","k":"`...)
	dst = append(dst, s.Key...)
	dst = append(dst, `","n":`...)
	dst = strconv.AppendUint(dst, s.Seq, 10)
	dst = append(dst, `,"t":`...)
	dst = strconv.AppendInt(dst, s.Due, 10)
	dst = append(dst, `,"d":"`...)
	pool := textPool()
	if size < smallSize {
		pool = noisePool()
	}
	for fill := size - (len(dst) - start) - 2; fill > 0; {
		from := r.IntN(len(pool) / 2)
		part := pool[from:min(from+fill, len(pool))]
		dst = append(dst, part...)
		fill -= len(part)
	}
	return append(dst, `"}`...)
}

// ParseStamp reads the stamp back; false when b is no payload of this package. The strings alias nothing.
func ParseStamp(b []byte) (Stamp, bool) {
	var fields [4][]byte
	b, ok := bytes.CutPrefix(b, []byte(`{"r":"`))
	for i, next := range [...]string{`","k":"`, `","n":`, `,"t":`, `,"d":"`} {
		end := bytes.Index(b[:min(len(b), 300)], []byte(next))
		if !ok || end < 0 {
			return Stamp{}, false
		}
		fields[i], b = b[:end], b[end+len(next):]
	}
	seq, seqErr := strconv.ParseUint(string(fields[2]), 10, 64)
	due, dueErr := strconv.ParseInt(string(fields[3]), 10, 64)
	return Stamp{string(fields[0]), string(fields[1]), seq, due}, seqErr == nil && dueErr == nil && seq <= maxSeq
}

const (
	wordLetters  = "etaoinshrdlucmfw"
	noiseLetters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+/"
)

// textPool is the text that payloads are filled with: words, numbers and noise in a mixture like that of business data.
var textPool = sync.OnceValue(func() []byte {
	r := rand.New(rand.NewPCG(1, 2))
	vocabulary := make([][]byte, 400)
	for i := range vocabulary {
		vocabulary[i] = appendLetters(nil, 3+r.IntN(8), wordLetters, r)
	}
	pool := make([]byte, 0, poolSize+64)
	for len(pool) < poolSize {
		switch n := r.IntN(100); {
		case n < 70:
			pool = append(pool, vocabulary[r.IntN(len(vocabulary))]...)
		case n < 88:
			pool = strconv.AppendInt(pool, r.Int64N(1_000_000), 10)
		default:
			pool = appendLetters(pool, 8+r.IntN(12), noiseLetters, r)
		}
		pool = append(pool, ' ')
	}
	return pool[:poolSize]
})

var noisePool = sync.OnceValue(func() []byte {
	return appendLetters(nil, poolSize, noiseLetters, rand.New(rand.NewPCG(3, 4)))
})

func appendLetters(dst []byte, n int, alphabet string, r *rand.Rand) []byte {
	for range n {
		dst = append(dst, alphabet[r.IntN(len(alphabet))])
	}
	return dst
}
