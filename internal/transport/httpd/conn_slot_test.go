package httpd

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

const heavyHost, lightHost = "127.0.0.2", "127.0.0.3"

// admissions records what new connections displace.
type admissions struct {
	t         *testing.T
	displaced []string
	log       strings.Builder
}

func (a *admissions) admit(limit *ConnLimit, host, name string) *ConnSlot {
	remote := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(host + ":1"))
	return limit.Admit(remote, true, new(zerolog.New(&a.log)), func() { a.displaced = append(a.displaced, name) })
}

// fill opens connections until one is rejected, and returns how many were admitted.
func (a *admissions) fill(limit *ConnLimit, host, name string) (admitted int) {
	for admitted < 1000 && a.admit(limit, host, name) != nil {
		admitted++
	}
	return admitted
}

func (a *admissions) expect(step string, slot *ConnSlot, wantAdmitted bool, wantDisplaced ...string) {
	a.t.Helper()
	if isAdmitted := slot != nil; isAdmitted != wantAdmitted || !slices.Equal(a.displaced, wantDisplaced) {
		a.t.Fatalf("%s: admitted is %v and %q were displaced, want %v and %q", step, isAdmitted, a.displaced, wantAdmitted, wantDisplaced)
	}
	a.displaced = nil
}

func TestDisplacingConnections(t *testing.T) {
	a := &admissions{t: t}
	whole := NewConnLimit(6)
	one, two := whole.Part(5), whole.Part(5)
	for range 4 {
		a.admit(one, heavyHost, "old")
	}
	newest := a.admit(one, heavyHost, "newest")
	a.expect("with authentication", one.Admit(&net.TCPAddr{}, false, nil, nil), false)
	a.expect("from the same address", a.admit(one, heavyHost, "rejected"), false)
	a.expect("from another address", a.admit(one, lightHost, "light"), true, "newest")
	newest.Leave() // as its owner does
	if want := `"address":"` + heavyHost + `","connections":5`; !strings.Contains(a.log.String(), want) {
		t.Errorf("the log %q lacks %s", a.log.String(), want)
	}
	a.expect("once the shares are close", a.admit(one, lightHost, "light"), false)
	a.expect("at another port", a.admit(two, heavyHost, "other port"), true)
	a.expect("at the limit of all ports", a.admit(two, lightHost, "light"), true, "other port")
	if open := whole.open.Load(); open != 6 {
		t.Errorf("%d connections are counted, want 6", open)
	}
}

func TestLeakDisplacesNoPausedClient(t *testing.T) {
	for name, host := range map[string]string{"same address": heavyHost, "other address": lightHost} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := &admissions{t: t}
				limit := NewConnLimit(100)
				a.admit(limit, host, "producer")
				a.admit(limit, host, "consumer")
				a.fill(limit, heavyHost, "leaked")
				time.Sleep(time.Minute)
				a.expect("the leak continues", a.admit(limit, heavyHost, "leaked"), false)
				a.expect("a new client", a.admit(limit, "127.0.0.4", "new"), true, "leaked")
			})
		})
	}
}

func TestLeakLeavesBusyProxyMoreThanEqualShare(t *testing.T) {
	a := &admissions{t: t}
	limit := NewConnLimit(99)
	a.fill(limit, heavyHost, "proxied")
	if leaked := a.fill(limit, lightHost, "leaked"); leaked != 33 {
		t.Errorf("the leak took %d of the proxy's 99 connections, want 33", leaked)
	}
}
