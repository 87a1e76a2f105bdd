package testport

import (
	"fmt"
	"net"
	"testing"
)

func TestReservedPortsAreSkipped(t *testing.T) {
	first := Reserve(t, 3)
	if second := reserveFrom(t, first-1, 2); second < first+3 {
		t.Errorf("two ports from %d overlap three ports from %d", second, first)
	}
}

func TestListeningPortIsSkipped(t *testing.T) {
	var l net.Listener
	if !t.Run("listen", func(t *testing.T) { // the reservation ends with the subtest
		var err error
		if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", Reserve(t, 1))); err != nil {
			t.Fatal(err)
		}
	}) {
		return
	}
	defer l.Close()
	if port := l.Addr().(*net.TCPAddr).Port; reserveFrom(t, port, 1) == port {
		t.Errorf("reserved port %d, which has a listener", port)
	}
}
