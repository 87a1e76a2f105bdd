//go:build cluster

package cluster

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// A cut that cuts nothing would prove nothing: each kind of cut, without brokers.
func TestNetworkCuts(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Network: true, Stopped: true})
	reaches := func(from, to int) bool {
		return exec.Command("ip", "netns", "exec", c.Net.Namespace(from), "ping", "-c1", "-W1", c.Hosts[to]).Run() == nil
	}
	sends := func(from, to int) bool { // one way, seen by the counter of the receiver
		before := packets(t, c, to)
		exec.Command("ip", "netns", "exec", c.Net.Namespace(from), "ping", "-c1", "-W1", c.Hosts[to]).Run()
		return packets(t, c, to) > before
	}
	if !reaches(0, 1) || !reaches(1, 2) {
		t.Fatal("the network does not work")
	}
	c.Net.Cut(t, 0, 1)
	if reaches(0, 1) || reaches(1, 0) {
		t.Error("an echo comes back over a direction that is cut")
	}
	if sends(0, 1) || !sends(1, 0) {
		t.Error("a cut does not cut one direction only")
	}
	if !reaches(0, 2) || !reaches(1, 2) {
		t.Error("a cut cuts others")
	}
	c.Net.Isolate(t, 2)
	if reaches(0, 2) || reaches(2, 1) {
		t.Error("an isolated broker is reached")
	}
	if exec.Command("ping", "-c1", "-W1", c.Hosts[2]).Run() != nil {
		t.Error("the test does not reach an isolated broker")
	}
	c.Net.Heal(t)
	if !reaches(0, 1) || !reaches(0, 2) || !reaches(2, 1) {
		t.Error("the network does not heal")
	}
}

// packets counts the echo requests that a namespace has taken in.
func packets(t *testing.T, c *harness.Cluster, i int) (n int) {
	t.Helper()
	out, err := exec.Command("ip", "netns", "exec", c.Net.Namespace(i), "awk", `/^Icmp:/ && $2 ~ /^[0-9]+$/ {print $10}`, "/proc/net/snmp").Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), &n)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// The proxies forward, delay, and stall.
func TestProxies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 2, Proxied: true, Stopped: true})
	l, err := net.Listen("tcp", net.JoinHostPort(c.Hosts[1], strconv.Itoa(harness.DataPort)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go io.Copy(conn, conn)
		}
	}()
	conn, err := net.Dial("tcp", net.JoinHostPort(c.Proxies.SeenBy(0)[1], strconv.Itoa(harness.DataPort)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	echo := func(patience time.Duration) (time.Duration, error) {
		began := time.Now()
		conn.SetDeadline(began.Add(patience))
		if _, err := conn.Write([]byte("ping")); err != nil {
			return 0, err
		}
		_, err := io.ReadFull(conn, make([]byte, 4))
		return time.Since(began), err
	}
	if took, err := echo(10 * time.Second); err != nil {
		t.Errorf("no echo after %v: %v", took, err)
	}
	c.Proxies.Delay(60 * time.Millisecond)
	if took, err := echo(10 * time.Second); err != nil || took < 120*time.Millisecond {
		t.Errorf("an echo over a slow network takes %v, %v", took, err)
	}
	c.Proxies.Delay(0)
	c.Proxies.Stall(harness.DataPort, true)
	if _, err := echo(300 * time.Millisecond); err == nil {
		t.Error("a stalled port echoes")
	}
	c.Proxies.Stall(harness.DataPort, false)
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.ReadFull(conn, make([]byte, 4)); err != nil {
		t.Errorf("what was stalled is lost: %v", err)
	}
}
