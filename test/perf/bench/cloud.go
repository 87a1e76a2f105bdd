package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// The cloud profile adds the delays of a network disk and of links between zones. They apply from
// outside the brokers, and so to every system alike. The client's links are not delayed.
const (
	cloudSync      = 3 * time.Millisecond
	cloudRoundTrip = 1500 * time.Microsecond

	maxSlowdown = 20 // beyond it, brokers take the delays for failures

	linkMTU     = 65535
	linkPackets = 4096 // on their way in one direction
)

// delays are what a run adds to each sync and to each round trip between brokers.
type delays struct{ sync, roundTrip time.Duration }

func (cfg config) delays() delays {
	if !cfg.Cloud {
		return delays{}
	}
	return delays{cloudSync * time.Duration(cfg.Slowdown), cloudRoundTrip * time.Duration(cfg.Slowdown)}
}

// slowDiskCommand returns the start of a command line that delays the syncs of the rest.
func slowDiskCommand(dir string, delay time.Duration) ([]string, error) {
	script, err := filepath.Abs(filepath.Join(repository, "test", "faults", "nemesis", "slowdisk.py"))
	if err != nil {
		return nil, err
	}
	control := filepath.Join(dir, "sync-delay")
	return []string{"python3", script, control}, os.WriteFile(control, fmt.Append(nil, delay.Seconds()), 0o644)
}

// connectSlowly links two hosts through a pair of TUN devices, between which this process passes the
// packets until the sandbox ends. Unlike netem, that needs no optional part of the kernel.
func connectSlowly(ctx context.Context, link string, a, b host, roundTrip time.Duration) error {
	endA, err := openTUN(ctx, link, a, b)
	if err != nil {
		return err
	}
	endB, err := openTUN(ctx, link, b, a)
	if err != nil {
		return err
	}
	go relay(endA, endB, roundTrip/2)
	go relay(endB, endA, roundTrip/2)
	return nil
}

// openTUN returns the blocking descriptor of a new device on h, which carries h's packets for peer.
func openTUN(ctx context.Context, name string, h, peer host) (int, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return 0, fmt.Errorf("create the TUN device %s: %w", name, err)
	}
	return fd, executeAll(ctx,
		[]string{"ip", "link", "set", name, "netns", h.namespace},
		h.command("ip", "address", "add", h.addr, "peer", peer.addr, "dev", name),
		h.command("ip", "link", "set", name, "mtu", fmt.Sprint(linkMTU), "up"))
}

// relay copies packets from one device to another, in order and each after the delay.
func relay(from, to int, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, linkPackets)
	go func() {
		for p := range packets {
			sleepPrecisely(p.due)
			unix.Write(to, p.data) // a packet that is refused is lost, as on a real link
		}
	}()
	buf := make([]byte, linkMTU)
	for {
		n, err := unix.Read(from, buf)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			log.Fatalf("read from a delayed link: %v", err)
		}
		packets <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
	}
}

// sleepPrecisely avoids Go's timers, which round short waits up to a millisecond.
func sleepPrecisely(until time.Time) {
	for left := time.Until(until); left > 0; left = time.Until(until) {
		duration := unix.NsecToTimespec(int64(left))
		unix.Nanosleep(&duration, nil) // repeated if a signal interrupts it
	}
}
