package memnet

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const (
	clientHost = "127.0.0.1"
	serverHost = "127.0.0.2"
	serverAddr = serverHost + ":80"
)

func connect(t *testing.T, n *Network) (client, server net.Conn) {
	l, err := n.Listen(serverAddr)
	if err != nil {
		t.Fatal(err)
	}
	client, err = n.Dial(t.Context(), clientHost, serverAddr)
	if err != nil {
		t.Fatal(err)
	}
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return client, server
}

func TestFaultsDelayBytesAndKeepTheirOrder(t *testing.T) {
	for want, fault := range map[time.Duration]func(*Network){
		time.Minute: func(n *Network) { n.Delay(serverHost, clientHost, time.Minute) },
		time.Second: func(n *Network) { n.Cut(serverHost, clientHost) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var n Network
			client, server := connect(t, &n)
			began := time.Now()
			fault(&n)
			_, _ = io.WriteString(client, "a")
			time.AfterFunc(time.Second, func() {
				n.Heal()
				_, _ = io.WriteString(client, "b")
				_ = client.Close()
			})
			first, _ := io.ReadAll(io.LimitReader(server, 1))
			took := time.Since(began)
			rest, err := io.ReadAll(server)
			if took != want || string(first) != "a" || string(rest) != "b" || err != nil {
				t.Errorf("read %q after %v, want %v; then %q, %v", first, took, want, rest, err)
			}
		})
	}
}

func TestHostThatIsDownResetsAndRefuses(t *testing.T) {
	var n Network
	client, _ := connect(t, &n)
	n.Down(serverHost)
	if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("read: %v", err)
	}
	if _, err := n.Dial(t.Context(), clientHost, serverAddr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dial: %v", err)
	}
	n.Up(serverHost)
	if _, err := n.Dial(t.Context(), clientHost, serverAddr); err != nil {
		t.Errorf("dial after Up: %v", err)
	}
}
