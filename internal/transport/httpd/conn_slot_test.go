package httpd

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDisplacingConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole := NewConnLimit(6)
		one, two := whole.Part(5), whole.Part(5)
		var displaced []string
		admit := func(limit *ConnLimit, host, name string) *ConnSlot {
			remote := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(host + ":1"))
			slot := limit.Admit(remote, true, func() { displaced = append(displaced, name) })
			slot.Begin()
			return slot
		}
		expect := func(step string, slot *ConnSlot, wantAdmitted bool, wantDisplaced ...string) {
			t.Helper()
			if isAdmitted := slot != nil; isAdmitted != wantAdmitted || !slices.Equal(displaced, wantDisplaced) {
				t.Fatalf("%s: admitted is %v and %q were displaced, want %v and %q", step, isAdmitted, displaced, wantAdmitted, wantDisplaced)
			}
			displaced = nil
		}
		const heavy, light = "127.0.0.2", "127.0.0.3"
		idle := admit(one, heavy, "idle")
		for range 4 {
			admit(one, heavy, "busy")
		}
		idle.End()
		expect("right after a request", admit(one, heavy, "busy"), false)
		time.Sleep(minIdleTime)
		expect("with authentication", one.Admit(&net.TCPAddr{}, false, nil), false)
		expect("beside an idle connection", admit(one, heavy, "busy"), true, "idle")
		idle.Leave() // as its owner does
		expect("beside busy connections", admit(one, heavy, "busy"), false)

		expect("from another address", admit(one, light, "light"), true, "busy")
		expect("once the shares are close", admit(one, light, "light"), false)
		expect("at another port", admit(two, heavy, "busy"), true)
		expect("at the limit of all ports", admit(two, light, "light"), true, "busy")
		if open := whole.open.Load(); open != 6 {
			t.Errorf("%d connections are counted, want 6", open)
		}
	})
}
