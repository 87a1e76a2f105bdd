//go:build integration

package cli

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// After a power loss, the brokers that are up may be ready while no range can elect a leader.
func TestStatusOfAClusterThatCannotServe(t *testing.T) {
	t.Parallel()
	const waits = "broker 1: restarted after a power loss"
	for _, c := range []struct {
		ready bool
		state string
		want  string
	}{{true, topology.RangeOpen, ""}, {true, topology.RangeWaiting, "not every range has a quorum"}, {false, topology.RangeWaiting, "not every broker is ready"}} {
		info := core.ClusterInfo{Brokers: []topology.BrokerStatus{{Ready: c.ready}}, Ranges: []topology.RangeStatus{{State: c.state}}}
		if c.state == topology.RangeWaiting {
			info.Ranges[0].Waits = waits
		}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(info)
		}))
		var out strings.Builder
		cmd := root(Options{Out: &out, Err: io.Discard, Getenv: brokerEnv(server.URL), Terminal: func(any) bool { return false }})
		cmd.SetArgs([]string{"cluster", "status"})
		err := cmd.Execute()
		server.Close()
		if c.want == "" && err != nil || c.want != "" && (command.ExitCode(err) != 1 || err.Error() != c.want || !strings.Contains(out.String(), waits)) {
			t.Errorf("ready: %v, %s: got %v, want %q\n%s", c.ready, c.state, err, c.want, &out)
		}
	}
}
