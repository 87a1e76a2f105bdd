package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// A host is a network namespace in the sandbox. Each broker has its own, because on a shared
// loopback interface its outgoing connections could not be told from those of other brokers.
type host struct{ namespace, addr string }

// newNetwork returns a host for each broker. Direct veth pairs connect them to each other and to
// the client, so that a packet takes one hop, as on loopback. A round trip between brokers takes
// roundTrip longer.
func newNetwork(ctx context.Context, dir string, subnet int, roundTrip time.Duration) ([]host, error) {
	hosts := []host{{"/proc/1/ns/net", fmt.Sprintf("10.0.%d.100", subnet)}} // the client
	for i := range brokers {
		h := host{filepath.Join(dir, fmt.Sprint("net", i)), fmt.Sprintf("10.0.%d.%d", subnet, i+1)}
		if err := os.WriteFile(h.namespace, nil, 0o644); err != nil {
			return nil, err
		}
		if _, err := execute(ctx, "unshare", "--net="+h.namespace, "ip", "link", "set", "lo", "up"); err != nil {
			return nil, err
		}
		for j, peer := range hosts {
			link := fmt.Sprintf("link%d-%d-%d", subnet, i, j)
			var err error
			if isBroker := j > 0; isBroker && roundTrip > 0 {
				err = connectSlowly(ctx, link, h, peer, roundTrip)
			} else {
				err = connect(ctx, link, h, peer)
			}
			if err != nil {
				return nil, err
			}
		}
		hosts = append(hosts, h)
	}
	return hosts[1:], nil
}

func connect(ctx context.Context, link string, h, peer host) error {
	return executeAll(ctx,
		h.command("ip", "link", "add", link, "type", "veth", "peer", "name", link, "netns", peer.namespace),
		h.command("ip", "address", "add", h.addr, "peer", peer.addr, "dev", link),
		peer.command("ip", "address", "add", peer.addr, "peer", h.addr, "dev", link),
		h.command("ip", "link", "set", link, "mtu", fmt.Sprint(linkMTU), "up"),
		peer.command("ip", "link", "set", link, "mtu", fmt.Sprint(linkMTU), "up"))
}

func executeAll(ctx context.Context, commands ...[]string) error {
	for _, command := range commands {
		if _, err := execute(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}

// command returns a command line that runs args on the host.
func (h host) command(args ...string) []string {
	return append([]string{"nsenter", "--net=" + h.namespace}, args...)
}

// disconnect silently drops all IP packets to and from the host.
func (h host) disconnect(ctx context.Context) error {
	_, err := execute(ctx, h.command("nft", `table ip cut {
		chain incoming { type filter hook input priority 0; iifname != "lo" drop; }
		chain outgoing { type filter hook output priority 0; oifname != "lo" drop; }
	}`)...)
	return err
}

// reconnect undoes disconnect. It does nothing on a connected host.
func (h host) reconnect(ctx context.Context) error {
	_, err := execute(ctx, h.command("nft", "add table ip cut; delete table ip cut")...)
	return err
}
