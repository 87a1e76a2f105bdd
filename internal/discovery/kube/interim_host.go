package kube

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// InterimPeriod is how long after a broker's start its name may still resolve to nothing, or to the
// pod before it: 30 seconds in the cluster's DNS cache, and as long again in a JVM's.
//
// Meanwhile Kafka clients are sent to an interim host, which no cache can have wrong. They get the
// name afterwards, because a Java client that knows only addresses never finds the cluster again once
// all pods have moved.
const InterimPeriod = time.Minute

const lookupTimeout = 2 * time.Second

// InterimHost returns the interim host of the broker that is listed as host, and whose pod has the
// address ip. Without TLS, cert is nil and that is the address. Otherwise it is the name that the
// cluster's DNS derives from the address, as in 10-0-1-7.prod.pod, which a wildcard can cover.
func InterimHost(ctx context.Context, resolver *net.Resolver, host string, ip netip.Addr, cert *x509.Certificate) (string, error) {
	if cert == nil {
		return ip.String(), nil
	}
	label := strings.NewReplacer(".", "-", ":", "-").Replace(ip.StringExpanded())
	domain := host[strings.LastIndexByte(host, '.'):] + ".pod"
	if cert.VerifyHostname(label+domain) != nil {
		return "", fmt.Errorf("the certificate lacks the DNS name *%s", domain)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := resolver.LookupNetIP(ctx, "ip", label+domain)
	if err != nil {
		return "", fmt.Errorf("the cluster's DNS has no pod records: %w", err)
	}
	if !slices.ContainsFunc(found, func(a netip.Addr) bool { return a.Unmap() == ip }) {
		return "", fmt.Errorf("%s resolves to %v", label+domain, found)
	}
	return label + domain, nil
}
