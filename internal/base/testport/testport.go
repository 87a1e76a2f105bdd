// Package testport finds ports for test servers that must know their port before they listen.
package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// Reserve returns the first of n consecutive TCP ports that are free on 127.0.0.1.
//
// The ports lie below the ephemeral range, so no outgoing connection takes one while its server is
// down. The UDP port of the same number stays bound until the test ends, which keeps other callers
// away, also those in other processes.
func Reserve(t testing.TB, n int) int { return reserveFrom(t, 22_000+rand.IntN(8000), n) }

func reserveFrom(t testing.TB, first, n int) int {
	for port := first; port < 32_000; port++ {
		lock, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			first = port + 1
			continue
		}
		t.Cleanup(func() { lock.Close() })
		if l, err := net.Listen("tcp", lock.LocalAddr().String()); err != nil || l.Close() != nil {
			first = port + 1
		} else if port == first+n-1 {
			return first
		}
	}
	t.Fatal("no free ports")
	return 0
}
