package certs

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestExpiryCountsOnlyCertificatesThatAHandshakeNeeds(t *testing.T) {
	for name, tc := range map[string]struct {
		leaf, issuer             time.Duration // lifetimes
		failsPeers, failsClients bool
	}{
		"a leftover expires": {time.Hour, time.Hour, false, false},
		"the leaf expires":   {time.Second, time.Hour, true, true},
		"the issuer expires": {time.Hour, time.Second, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			peers := newSource(t, peerName).cfg
			clients := newSource(t, "").cfg
			synctest.Test(t, func(t *testing.T) {
				now := time.Now()
				issuer := must(NewAuthority("issuer", now.Add(tc.issuer)))
				leftover := must(NewAuthority("former CA", now.Add(time.Second)))
				next := must(NewAuthority("next CA", now.Add(time.Hour)))
				own := must(issuer.Issue("broker", now.Add(tc.leaf), peerName))
				own.Cert = slices.Concat(own.Cert, leftover.Cert)
				cas := slices.Concat(leftover.Cert, issuer.Cert, next.Cert)
				install(t, peers, own, cas)
				install(t, clients, own, cas)
				peerSource := must(NewSource(peers))
				clientSource := must(NewSource(clients))

				time.Sleep(time.Minute)
				if err := peerSource.CheckExpiry(); (err != nil) != tc.failsPeers {
					t.Errorf("for peers: %v", err)
				}
				if err := clientSource.CheckExpiry(); (err != nil) != tc.failsClients {
					t.Errorf("for clients: %v", err)
				}
			})
		})
	}
}
