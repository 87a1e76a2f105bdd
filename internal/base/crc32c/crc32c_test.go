package crc32c

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func TestUpdateMatchesTheStandardLibrary(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	data := make([]byte, 1<<20+64)
	_, _ = source.Read(data)
	check := func(n int) {
		crc, b := random.Uint32(), data[random.IntN(64):][:n]
		if got, want := Update(crc, b), crc32.Update(crc, table, b); got != want {
			t.Fatalf("Update(%08x, %d bytes) = %08x, want %08x", crc, n, got, want)
		}
	}
	for n := range 5000 {
		check(n)
	}
	for n := 256<<10 - 300; n < 258<<10; n += 31 { // around the limit of one call of fold
		check(n)
	}
	for range 100 {
		check(random.IntN(1 << 20))
	}
	if got := Checksum([]byte("123456789")); got != 0xe3069283 {
		t.Errorf("check value is %08x", got)
	}
}

func BenchmarkUpdate(b *testing.B) {
	for _, n := range []int{1 << 10, 16 << 10, 1 << 20, 256 << 20} { // the last exceeds the CPU caches
		data := bytes.Repeat([]byte{1}, n)
		for name, update := range map[string]func(){
			"crc32c": func() { Update(0, data) },
			"stdlib": func() { crc32.Update(0, table, data) },
		} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					update()
				}
			})
		}
	}
}
