package main

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"net"
	"net/http"
)

// The accounts of a secured cluster. Loads do not run as the superuser, whom ACLs do not apply to.
const (
	adminUser = "admin"
	loadUser  = "bench"
	password  = "only-for-this-sandbox"
)

// An access is how a client reaches a cluster. Without tls it uses plaintext, and does not log in.
type access struct {
	addrs []string
	tls   *tls.Config
	user  string
}

func (a access) secured() bool { return a.tls != nil }

// as returns a with another login.
func (a access) as(user string) access {
	a.user = user
	return a
}

// dial returns a connection that has finished its handshake.
func (a access) dial(ctx context.Context, addr string) (net.Conn, error) {
	if a.secured() {
		return (&tls.Dialer{Config: a.tls}).DialContext(ctx, "tcp", addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// loginHeader returns the line that an HTTP/1.1 request needs to log in, if any.
func (a access) loginHeader() string {
	if !a.secured() {
		return ""
	}
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(a.user+":"+password)) + "\r\n"
}

// do sends a request whose URL has the scheme http.
func (a access) do(req *http.Request) (*http.Response, error) {
	if !a.secured() {
		return http.DefaultClient.Do(req)
	}
	req.URL.Scheme = "https"
	req.SetBasicAuth(a.user, password)
	transport := &http.Transport{TLSClientConfig: a.tls, DisableKeepAlives: true}
	return transport.RoundTrip(req)
}
