package certs

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memnet"
)

// dialPeer connects client to server at a host, and reports whether the session was resumed.
func dialPeer(t *testing.T, client, server *Source, host string) (resumed bool, _ error) {
	var network memnet.Network
	addr := net.JoinHostPort(host, "9255")
	ln := must(network.Listen(addr))
	defer ln.Close()
	dialed := must(network.Dial(t.Context(), "127.0.0.1", addr))
	defer dialed.Close()
	accepted := Endpoint{Source: server}.Server(must(ln.Accept()))
	served := make(chan error, 1)
	go func() {
		defer accepted.Close()
		_, err := accepted.Write([]byte("hi"))
		served <- err
	}()

	c, err := Endpoint{Source: client}.Client(t.Context(), dialed)
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, 2))
		resumed = c.session.Load().ConnectionState().DidResume
	}
	return resumed, errors.Join(err, <-served)
}

func TestEachPeerResumesItsSessionUntilAReload(t *testing.T) {
	client := newSource(t, peerName)
	peers := map[string]*Source{"127.0.0.2": newSource(t, peerName), "127.0.0.3": newSource(t, peerName)}
	expect := func(when string, want bool) {
		t.Helper()
		for host, peer := range peers {
			if resumed, err := dialPeer(t, client, peer, host); err != nil || resumed != want {
				t.Errorf("%s, %s: resumed is %v, and the error %v", when, host, resumed, err)
			}
		}
	}
	renew := func(s *Source) {
		install(t, s.cfg, must(ca.Issue("broker", tomorrow, peerName)), ca.Cert)
		if err := s.reload(); err != nil {
			t.Fatal(err)
		}
	}
	expect("at first", false)
	expect("again", true)
	renew(client)
	expect("after the client's reload", false)
	expect("again", true)
	for _, peer := range peers {
		renew(peer)
	}
	expect("after the servers' reloads", false)
}

func TestSessionEndsWithItsCertificates(t *testing.T) {
	for _, expiring := range []string{"client", "server", "CA"} {
		t.Run(expiring, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := func(name string) time.Time {
					if name == expiring {
						return time.Now().Add(time.Hour)
					}
					return time.Now().Add(24 * time.Hour)
				}
				authority := must(NewAuthority("CA", end("CA")))
				source := func(name string) *Source {
					dir := t.TempDir()
					cfg := Config{CertFile: dir + "/crt", KeyFile: dir + "/key", CAFile: dir + "/ca", PeerName: peerName}
					install(t, cfg, must(authority.Issue(name, end(name), peerName)), authority.Cert)
					return must(NewSource(cfg))
				}
				client, server := source("client"), source("server")
				must(dialPeer(t, client, server, "127.0.0.2"))
				if !must(dialPeer(t, client, server, "127.0.0.2")) {
					t.Fatal("there is no session")
				}

				time.Sleep(2 * time.Hour)
				if _, err := dialPeer(t, client, server, "127.0.0.2"); err == nil {
					t.Error("the session has outlasted the certificate")
				}
			})
		})
	}
}
