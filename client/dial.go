package client

import (
	"cmp"
	"context"
	"net"
	"time"
)

const (
	// nameLookupTimeout outlasts two name servers that are down, each of which costs 5 seconds.
	nameLookupTimeout = 15 * time.Second
	// nextAddressDelay is the head start of each address of a name over the next one (RFC 8305).
	nextAddressDelay = 250 * time.Millisecond
)

// A Dialer opens TCP connections as a [Client] does by default. Unlike that of a [net.Dialer], its
// timeout starts after the name lookup, so a slow name server does not make a host seem dead.
// The lookup may take 15 seconds.
type Dialer struct {
	// Timeout limits the time to connect to any of the host's addresses. The default is 3 seconds.
	Timeout time.Duration

	// Tests replace the resolver and the network.
	lookUp  func(ctx context.Context, host string) ([]net.IPAddr, error)
	connect func(ctx context.Context, network, addr string) (net.Conn, error)
}

// DialContext connects to addr, which has the form host:port.
func (d Dialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if d.lookUp == nil {
		d.lookUp = net.DefaultResolver.LookupIPAddr
		d.connect = (&net.Dialer{KeepAlive: 15 * time.Second}).DialContext
	}
	d.Timeout = cmp.Or(d.Timeout, defaultDialTimeout)
	addrs, err := d.resolve(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return d.connectToAny(ctx, network, addrs)
}

// resolve returns at least one IP address and port.
func (d Dialer) resolve(ctx context.Context, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if host == "" { // this machine
		return []string{addr}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, nameLookupTimeout)
	defer cancel()
	ips, err := d.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(ips) == 0 {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	var addrs []string
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip.String(), port))
	}
	return addrs, nil
}

// connectToAny returns the first connection, or else the first error. It starts on the next address
// whenever one fails or has had its head start.
func (d Dialer) connectToAny(ctx context.Context, network string, addrs []string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	conns := make(chan net.Conn)
	failures := make(chan error, len(addrs))
	returned := make(chan struct{})
	defer close(returned)
	try := func(addr string) {
		conn, err := d.connect(ctx, network, addr)
		if err != nil {
			failures <- err
			return
		}
		select {
		case conns <- conn:
		case <-returned:
			conn.Close()
		}
	}

	headStart := min(nextAddressDelay, d.Timeout/time.Duration(2*len(addrs)))
	var first error
	for started, failed := 0, 0; failed < len(addrs); {
		var next <-chan time.Time
		if started < len(addrs) {
			go try(addrs[started])
			started++
			next = time.After(headStart)
		}
		select {
		case conn := <-conns:
			return conn, nil
		case err := <-failures:
			first = cmp.Or(first, err)
			failed++
		case <-next:
		}
	}
	return nil, first
}
