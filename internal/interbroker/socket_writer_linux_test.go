package interbroker

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/base/certs/certstest"
)

func TestEncryptedWriteResumesAfterAFullSocket(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer ln.Close()
	out, err := net.Dial("tcp", ln.Addr().String())
	check(err)
	defer out.Close()
	check(out.(*net.TCPConn).SetWriteBuffer(128 << 10))
	in, err := ln.Accept()
	check(err)
	defer in.Close()
	endpoint := certstest.Endpoint(t)
	server := endpoint.Server(in)
	go server.Write([]byte{0}) // a dialer reads the hello, and with it the session ticket
	client, err := endpoint.Client(t.Context(), out)
	check(err)
	_, err = io.ReadFull(client, make([]byte, 1))
	check(err)

	want := make([]byte, 8<<20)
	rand.NewChaCha8([32]byte{}).Read(want)
	bufs := append(net.Buffers(slices.Collect(slices.Chunk(want, 1000))), nil)
	w := newSocketWriter(client)
	if done, err := w.write(&bufs, true); done || err != nil {
		t.Fatalf("write without a reader = %v, %v; want it to stop early", done, err)
	}
	go func() {
		defer client.Close()
		if done, err := w.write(&bufs, false); !done {
			t.Errorf("blocking write: %v", err)
		}
	}()
	if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, want) {
		t.Errorf("received %d bytes that differ from the %d sent: %v", len(got), len(want), err)
	}
}
