package httpd

import (
	"io"
	"net"
	"testing"

	"github.com/skeinmq/skein/internal/base/certs/certstest"
)

// Implicit commits must distinguish a client that read its response from one that abandoned it,
// although both send close_notify.
func TestReceivedOverTLS(t *testing.T) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	endpoint := certstest.Endpoint(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(ln, err)
	defer ln.Close()
	limited := &limitListener{Listener: ln, s: &Server{cfg: Config{MaxConnections: 1, TLS: endpoint}}}
	for _, reads := range []bool{true, false} {
		socket, err := net.Dial("tcp", ln.Addr().String())
		check(socket, err)
		server, err := limited.Accept()
		check(server, err)
		go server.(*tlsConn).Handshake()
		client, err := endpoint.Client(t.Context(), struct{ net.Conn }{socket}) // CloseWrite sends no FIN
		check(client, err)

		response := []byte("response")
		check(server.Write(response))
		if reads {
			check(io.ReadFull(client, response))
		}
		check(nil, client.CloseWrite())
		check(nil, client.Close())
		check(io.ReadAll(server))
		server.Close()
		if got := tracked(server).received(); got != reads {
			t.Errorf("received = %v, want %v", got, reads)
		}
	}
}
