//go:build integration

package nodetest

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/discovery"
)

func TestEphemeralPortsAreAdvertised(t *testing.T) {
	b := Start(t)
	var ports discovery.Ports
	b.Do("GET /v1/brokers", "", &ports)
	addr := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
	if addr(ports.Client) != b.ClientAddr || addr(ports.ProducerBinary) != b.BinaryAddr || ports.Producer == 0 || ports.Consumer == 0 {
		t.Errorf("discovery reports %+v for a broker on %s and %s", ports, b.ClientAddr, b.BinaryAddr)
	}
	var cluster core.ClusterInfo
	b.Do("GET /v1/cluster", "", &cluster)
	if got := addr(cluster.Brokers[0].Ports["metrics"]); got != b.MetricsAddr {
		t.Errorf("status reports metrics on %s, want %s", got, b.MetricsAddr)
	}
}
