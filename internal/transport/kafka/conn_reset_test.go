//go:build integration

package kafka_test

import (
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShutdownResetsConnectionsInTheirHandshake(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	silent, negotiating, established := dialRaw(t, b), dialRaw(t, b), dialRaw(t, b)
	negotiating.send(encodeRequest(&kmsg.ApiVersionsRequest{}, 1))
	negotiating.receive()
	established.send(encodeRequest(&kmsg.MetadataRequest{Version: 12}, 1))
	established.receive()
	b.Stop()
	for c, want := range map[rawConn]error{silent: syscall.ECONNRESET, negotiating: syscall.ECONNRESET, established: io.EOF} {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
