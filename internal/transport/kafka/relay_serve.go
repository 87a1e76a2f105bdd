package kafka

import (
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// relayedClient opens a tunnel. It holds no credentials: the sender has verified them, and closes the
// tunnel when they stop being valid (N4).
type relayedClient struct {
	Principal       string         `json:"principal,omitempty"`
	Subject         string         `json:"subject,omitempty"`
	Groups          []string       `json:"groups,omitempty"` // all, because the ACLs may change while the tunnel lasts
	Address         netip.AddrPort `json:"address"`
	Software        string         `json:"software,omitempty"`
	SoftwareVersion string         `json:"softwareVersion,omitempty"`
}

func describeClient(s *session) relayedClient {
	address, _ := netip.ParseAddrPort(s.remoteAddr.String())
	origin := s.caller.Origin
	return relayedClient{s.caller.Principal, origin.Subject, origin.Groups.Names(), address, s.software, s.softwareVersion}
}

func (r relayedClient) session(conn core.Conn) session {
	origin := core.Origin{Addr: r.Address.Addr().Unmap().WithZone(""), Subject: r.Subject, Groups: core.NewUserGroups(r.Groups...)}
	return session{
		caller: core.Caller{Principal: r.Principal, Origin: origin, Conn: conn}, remoteAddr: net.TCPAddrFromAddrPort(r.Address),
		software: r.Software, softwareVersion: r.SoftwareVersion, relayed: true, login: login{done: true},
	}
}

// ServeRelay serves the requests that a peer relays for one of its clients. The tunnel counts as a
// connection of that client. It must come from an authenticated peer, and the caller closes it.
func (s *Server) ServeRelay(nc net.Conn) {
	_ = nc.SetDeadline(time.Now().Add(tunnelHelloTimeout))
	var client relayedClient
	hello, err := readSized(nc, maxLoginBytes)
	if err == nil {
		err = json.Unmarshal(hello, &client)
	}
	if err == nil {
		err = s.serveRelayed(nc, client)
	}
	if err != nil {
		_ = writeSized(nc, []byte(err.Error())) // the peer logs it
	}
}

// serveRelayed returns an error if it rejects the client.
func (s *Server) serveRelayed(nc net.Conn, client relayedClient) error {
	run := s.join()
	if run == nil {
		return errors.New("its Kafka listener is not running")
	}
	defer run.conns.Done()
	slot := s.admit(nc, net.TCPAddrFromAddrPort(client.Address))
	if slot == nil {
		return errTooManyConnections
	}
	defer slot.Leave()
	ctx, identity, closed := httpd.WithConn(run.requests)
	defer closed()
	c := &conn{s: s, nc: nc, reset: new(earlyReset), session: client.session(identity)}
	if g := s.cfg.Guard; g != nil {
		if err := g.Authorizer.AdmitConn(c.session.caller); err != nil {
			return err
		}
	}
	if err := writeSized(nc, nil); err != nil {
		return err
	}
	s.cfg.Metrics.relaysIn.Inc()
	defer s.cfg.Metrics.relaysIn.Dec()
	c.session.encrypted = !isPlaintext(nc)
	c.serve(ctx, run.draining)
	return nil
}
