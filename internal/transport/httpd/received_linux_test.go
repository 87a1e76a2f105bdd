package httpd

import (
	"net"
	"testing"
)

// A client that was killed with unread bytes does not have them, also while a read of the broker has taken the error off the socket and has not
// told of it yet.
func TestACutIsSeenWhoeverTookTheError(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	tc := nc.(*net.TCPConn)
	c := &countedConn{Conn: tc, s: &Server{}}
	defer c.Close()
	if _, err := c.Write([]byte("an answer")); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if !c.received() {
		t.Error("the machine of the client has all of it, and that is not known")
	}
	if err := client.(*net.TCPConn).SetLinger(0); err != nil {
		t.Fatal(err)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := tc.Read(make([]byte, 1)); err == nil {
		t.Fatal("the connection is not cut")
	}
	if c.received() {
		t.Error("the client counts as having read what it was cut off from")
	}
}
