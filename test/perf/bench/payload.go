package main

import (
	"fmt"
	"math/rand/v2"
	"strconv"
)

// poolSize is the number of distinct keys and values. It exceeds the records of any batch, so
// repetition does not help compression, and those of a paced round, so sequence numbers are unique.
const poolSize = 100_000

// A pool holds pregenerated records of one size, which keeps the load loop cheap.
type pool struct{ keys, values [poolSize][]byte }

// newPool generates partly compressible JSON values of ids, words and noise.
func newPool(size int) *pool {
	const alphabet = "etaoinshrdlucmfwbgjkpqvxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	random := rand.New(rand.NewPCG(1, 2))
	appendLetters := func(dst []byte, n int, letters string) []byte {
		for range n {
			dst = append(dst, letters[random.IntN(len(letters))])
		}
		return dst
	}
	var words [400][]byte
	for i := range words {
		words[i] = append(appendLetters(nil, 2+random.IntN(8), alphabet[:20]), ' ')
	}
	p := new(pool)
	for i := range poolSize {
		v := fmt.Appendf(make([]byte, 0, size), `{"seq":"%06d","id":"%016x%016x","text":"`, i, random.Uint64(), random.Uint64())
		for len(v) < size*3/4 {
			v = append(v, words[random.IntN(len(words))]...)
		}
		p.values[i] = append(appendLetters(v, size-len(v)-2, alphabet), `"}`...)
		p.keys[i] = fmt.Appendf(nil, "key-%08d", i)
	}
	return p
}

func (p *pool) record(n int) (key, value []byte) { return p.keys[n%poolSize], p.values[n%poolSize] }

// sequenceOf returns the index of a value in its pool, or -1 if the value is malformed.
func sequenceOf(value []byte) int {
	const start, end = len(`{"seq":"`), len(`{"seq":"000000`)
	if len(value) >= end {
		if n, err := strconv.Atoi(string(value[start:end])); err == nil {
			return n
		}
	}
	return -1
}
