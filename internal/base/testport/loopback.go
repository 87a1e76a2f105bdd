package testport

import (
	"errors"
	"net"
	"syscall"
	"testing"
)

// HasHost reports whether this machine has a loopback address. Linux has all of 127.0.0.0/8 by
// default, and macOS only 127.0.0.1.
func HasHost(host string) bool {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(host, "0"))
	if err == nil {
		conn.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

// NeedHosts skips the test unless this machine has all of the loopback addresses.
func NeedHosts(t testing.TB, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		if !HasHost(host) {
			t.Skipf("needs the loopback address %s, which this machine cannot bind", host)
		}
	}
}
