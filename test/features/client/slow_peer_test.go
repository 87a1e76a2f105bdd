//go:build integration

package client

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// One broker is slow enough to be impaired, but not to count as failed. Once it has lost its ranges,
// every operation of every protocol is sent to a healthy broker. In virtual time only waiting takes
// time, so an operation that takes as long as peerDelay has waited for the slow broker.
const (
	peerDelay     = 300 * time.Millisecond // one way
	adminPassword = "correct horse"
)

// waitReason is why an operation has to wait. It may then take waitLimit.
type waitReason string

const (
	waitLimit = 5 * peerDelay // two round trips, but not three

	announces      waitReason = "clients of the slow broker must see the change in their next request"
	reportsBrokers waitReason = "the response includes state that only the slow broker has"
	findsConsumers waitReason = "the consumer may also have used the slow broker"
	adoptsHistory  waitReason = "a monitor that meets a group asks every broker for the group's past commits"
	gathersMembers waitReason = "a new Kafka group waits for more members"
)

// step is one operation, which must succeed. $name in its texts stands for a variable.
type step struct {
	op    string
	body  string
	keep  string // response fields that become variables, separated by spaces
	waits waitReason
}

// slowPeerRun is a cluster with one slow broker.
type slowPeerRun struct {
	t         *testing.T
	cluster   *nodetest.Cluster
	healthy   []int
	api       *nodetest.API // of the first healthy broker
	variables map[string]string
}

func TestOperationsBesideASlowPeer(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) { runBesideSlowPeer(t, 3, 0) })
}

func TestOperationsBesideOtherSlowPeers(t *testing.T) {
	integration.Simulation(t)
	for _, tc := range []struct{ size, slow int }{{3, 1}, {3, 2}, {6, 4}} {
		t.Run(fmt.Sprintf("broker %d of %d", tc.slow, tc.size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { runBesideSlowPeer(t, tc.size, tc.slow) })
		})
	}
}

func runBesideSlowPeer(t *testing.T, size, slow int) {
	passwordFile := filepath.Join(t.TempDir(), "password")
	noError(t, os.WriteFile(passwordFile, []byte(adminPassword), 0o600))
	c := nodetest.StartCluster(t, size, "--auth=optional", "--admin-password-file="+passwordFile, "--default-partitions=3", "--lag-refresh=1s")
	r := &slowPeerRun{t: t, cluster: c, variables: map[string]string{}}
	for i := 1; i < size; i++ {
		r.healthy = append(r.healthy, (slow+i)%size)
	}
	r.api = c.API(t).At(c.URL(r.healthy[0]))

	c.Slow(slow, peerDelay)
	isSidelined := func() bool {
		view := nodetest.Decode[core.ClusterInfo](t, r.api.Want(200, "GET /v1/cluster", ""))
		return !slices.ContainsFunc(view.Ranges, func(r topology.RangeStatus) bool {
			return r.State != "open" || int(r.Generation.Leader) == slow
		})
	}
	nodetest.Await(t, "the slow broker to lose its ranges", isSidelined)

	r.runHTTP()
	r.runSQS()
	r.runKafka()
}

// run performs and times the steps. send returns the response as JSON.
func (r *slowPeerRun) run(steps []step, send func(op, body string) (string, error)) {
	for _, s := range steps {
		began := time.Now()
		response, err := send(r.expand(s.op), r.expand(s.body))
		took := time.Since(began)
		switch {
		case err != nil:
			r.t.Errorf("%s: %v", s.op, err)
		case s.waits == "" && took >= peerDelay:
			r.t.Errorf("%s took %v, so it has waited for the slow broker", s.op, took)
		case took > waitLimit:
			r.t.Errorf("%s took %v; it may take %v because %s", s.op, took, waitLimit, s.waits)
		}
		for field := range strings.FieldsSeq(s.keep) {
			value := regexp.MustCompile(`"` + field + `":("[^"]*"|\[[^]]*]|\d+)`).FindStringSubmatch(response)
			if value == nil {
				r.t.Errorf("%s: no field %s in %.500s", s.op, field, response)
				continue
			}
			r.variables[field] = strings.Trim(value[1], `"`)
		}
	}
}

func (r *slowPeerRun) expand(text string) string {
	return os.Expand(text, func(name string) string { return r.expand(r.variables[name]) })
}
