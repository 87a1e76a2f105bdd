//go:build integration

package exposure

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A transport wraps a connection.
type transport func(net.Conn) net.Conn

func plaintext(nc net.Conn) net.Conn { return nc }

// anyTLS accepts every server, and presents no certificate.
func anyTLS(nc net.Conn) net.Conn { return tls.Client(nc, &tls.Config{InsecureSkipVerify: true}) }

func (b *broker) dial(t *testing.T, over transport, port int) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", b.addrs[port])
	must(t, err)
	must(t, nc.SetDeadline(time.Now().Add(30*time.Second)))
	return over(nc)
}

// status sends a request such as "GET /v1/topics" on a new connection. It returns 0 if there is no response.
func (b *broker) status(t *testing.T, over transport, port int, request, host string) int {
	t.Helper()
	nc := b.dial(t, over, port)
	defer nc.Close()
	fmt.Fprintf(nc, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 1\r\n\r\n1", request, host)
	response, err := http.ReadResponse(bufio.NewReader(nc), nil)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	return response.StatusCode
}

// httpRequests has a request that each HTTP port serves to an authorized client.
var httpRequests = map[int]string{
	9250: "GET /v1/topics",
	9251: "POST /v1/topic/orders/messages",
	9252: "PUT /v1/consumer/register?consumerId=c&group=g&topic=orders",
	9253: "GET /debug/pprof/cmdline", // metrics and probes are public by design
}

// openPorts returns the ports that serve a client without credentials, with or without TLS.
func (b *broker) openPorts(t *testing.T) (open []int) {
	t.Helper()
	for port := range b.addrs {
		if b.admits(t, plaintext, port) || b.admits(t, anyTLS, port) {
			open = append(open, port)
		}
	}
	slices.Sort(open)
	return open
}

func (b *broker) admits(t *testing.T, over transport, port int) bool {
	t.Helper()
	if request, ok := httpRequests[port]; ok {
		return b.status(t, over, port, request, "localhost")/100 == 2
	}
	nc := b.dial(t, over, port)
	defer nc.Close()
	switch port {
	case harness.BinaryPort:
		return harness.Handshake(nc, nc) == nil
	case harness.KafkaPort:
		const correlationID = 0x736b6569 // no TLS alert looks like it
		nc.Write(new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.MetadataRequest{Version: 1}, correlationID))
		var head [8]byte
		_, err := io.ReadFull(nc, head[:])
		return err == nil && string(head[4:]) == "skei"
	case 9255, 9256:
		// Any response shows that the peer protocol is within reach. The gossip port continues
		// HTTP/2, and the data port explains why this is not a hello.
		io.WriteString(nc, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
		n, _ := nc.Read(make([]byte, 1))
		return n > 0
	}
	t.Fatalf("no probe for port %d", port)
	return false
}
