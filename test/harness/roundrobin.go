package harness

import (
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"
)

// RoundRobin stands before some brokers as the service of a Kubernetes cluster does: it has the ports of a broker on an
// address of its own, and each connection goes to the next broker. It knows nothing of what is said.
type RoundRobin struct {
	Host string

	brokers []string
	wg      sync.WaitGroup

	mu     sync.Mutex
	next   int
	count  map[string]int // connections by broker
	conns  map[net.Conn]struct{}
	closed bool
}

// StartRoundRobin starts it before brokers on these hosts. The end of the test stops it.
func StartRoundRobin(t testing.TB, brokers ...string) *RoundRobin {
	t.Helper()
	return StartRoundRobinOn(t, FreeHost(t), brokers...)
}

// StartRoundRobinOn is StartRoundRobin on a given address.
func StartRoundRobinOn(t testing.TB, host string, brokers ...string) *RoundRobin {
	t.Helper()
	r := &RoundRobin{Host: host, brokers: brokers, count: map[string]int{}, conns: map[net.Conn]struct{}{}}
	var listeners []net.Listener
	t.Cleanup(func() {
		for _, l := range listeners {
			l.Close()
		}
		r.mu.Lock()
		r.closed = true
		for c := range r.conns {
			c.Close()
		}
		r.mu.Unlock()
		r.wg.Wait()
	})
	for _, port := range []int{AdminPort, ProducePort, ConsumePort, MetricsPort, BinaryPort} {
		l, err := net.Listen("tcp", net.JoinHostPort(r.Host, strconv.Itoa(port)))
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
		r.wg.Go(func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				r.wg.Go(func() { r.serve(c, strconv.Itoa(port)) })
			}
		})
	}
	return r
}

// Connections counts the connections that each broker was given.
func (r *RoundRobin) Connections() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]int{}
	for host, n := range r.count {
		all[host] = n
	}
	return all
}

// dial connects to the next broker that takes a connection.
func (r *RoundRobin) dial(port string) net.Conn {
	for range r.brokers {
		r.mu.Lock()
		host := r.brokers[r.next%len(r.brokers)]
		r.next++
		r.mu.Unlock()
		if c, err := net.DialTimeout("tcp", net.JoinHostPort(host, port), time.Second); err == nil {
			r.mu.Lock()
			r.count[host]++
			r.mu.Unlock()
			return c
		}
	}
	return nil
}

// keep has the end of the test close c. It closes it at once when that has come.
func (r *RoundRobin) keep(c net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		c.Close()
	}
	r.conns[c] = struct{}{}
}

func (r *RoundRobin) drop(c net.Conn) {
	c.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}

func (r *RoundRobin) serve(in net.Conn, port string) {
	r.keep(in)
	defer r.drop(in)
	out := r.dial(port)
	if out == nil {
		return
	}
	r.keep(out)
	defer r.drop(out)
	done := make(chan struct{})
	go func() {
		defer close(done)
		forward(out, in)
	}()
	forward(in, out)
	<-done
}

// forward moves bytes until one side ends, and hands that end on. Where it breaks, both end.
func forward(to, from net.Conn) {
	if _, err := io.Copy(to, from); err != nil {
		to.Close()
		from.Close()
		return
	}
	if c, ok := to.(*net.TCPConn); ok {
		c.CloseWrite()
	}
}
