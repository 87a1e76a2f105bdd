//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// corefile has kubeadm's settings for the cluster's domain. No query is forwarded.
const corefile = `cluster.local {
	bind %[1]s
	log . "{remote} {name} {rcode}"
	kubernetes cluster.local {
		kubeconfig %[2]s it
		pods insecure
		ttl 30
	}
	cache 30
}
. {
	bind %[1]s
	template ANY ANY {
		rcode NXDOMAIN
	}
}
`

// searchPath is that of a pod.
var searchPath = []string{namespace + ".svc.cluster.local", "svc.cluster.local", "cluster.local"}

// dns is a running CoreDNS.
type dns struct {
	resolvConf string // path of a pod's /etc/resolv.conf
	log        string // path of its output, with one line for each query
	resolver   *net.Resolver
}

func startDNS(t testing.TB, p *Plane) *dns {
	t.Helper()
	config := filepath.Join(p.dir, "Corefile")
	d := &dns{resolvConf: filepath.Join(p.dir, "resolv.conf"), resolver: &net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, p.host+":53")
		},
	}}
	if err := errors.Join(
		os.WriteFile(config, fmt.Appendf(nil, corefile, p.host, filepath.Join(p.dir, "kubeconfig")), 0o600),
		os.WriteFile(d.resolvConf, fmt.Appendf(nil, "nameserver %s\nsearch %s\noptions ndots:5\n", p.host, strings.Join(searchPath, " ")), 0o644),
	); err != nil {
		t.Fatal(err)
	}
	d.log = run(t, program(t, "coredns"), "-conf", config)
	harness.Eventually(t, ready, "CoreDNS responds", func() bool {
		_, err := d.resolver.LookupTXT(t.Context(), "dns-version.cluster.local.")
		return err == nil
	})
	return d
}

// lookup resolves a host as a pod does.
func (d *dns) lookup(ctx context.Context, host string) (_ string, err error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return host, nil
	}
	for _, domain := range searchPath {
		var found []netip.Addr
		if found, err = d.resolver.LookupNetIP(ctx, "ip4", host+"."+domain+"."); err == nil {
			return found[0].Unmap().String(), nil
		}
	}
	return "", err
}
