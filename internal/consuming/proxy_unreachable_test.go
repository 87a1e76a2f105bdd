package consuming

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestPollNamesAnUnreachableLeader(t *testing.T) {
	faults := map[string]func(*testCluster){
		"down": func(r *testCluster) { r.down[0] = true },
		"dial fails": func(r *testCluster) {
			r.fault = func(to topology.Ordinal, name string) error {
				if to == 0 && strings.HasSuffix(name, "/poll") {
					return topology.ErrUnavailable
				}
				return nil
			}
		},
		"dial hangs": func(r *testCluster) {
			r.slow = func(_, to topology.Ordinal, _ *http.Request) time.Duration {
				if to == 0 {
					return time.Hour
				}
				return 0
			}
		},
	}
	for name, inject := range faults {
		for _, wait := range []string{"wait=0s", "wait=10ms", "wait=5s"} {
			t.Run(name+","+wait, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newTestCluster(t)
					topic := r.topics.Create("t", 3)
					proxy := r.brokers[2]
					proxy.register("c", "g", earliest, "t")
					r.brokers[0].produce(topic, 0, "far")
					r.brokers[1].produce(topic, 1, "near")
					r.set(func() { inject(r) })

					reachable := proxy.poll("c", wait, "ack=none")
					proxy.want(reachable, `t@0="near"`)
					ack := "ack=" + reachable.header.Get("Skein-Poll-Id")
					empty := proxy.poll("c", wait, ack)
					h := empty.header
					if empty.status != 204 || h.Get("Skein-Reason") != "not-leader" || h.Get("Retry-After") != "1" {
						t.Errorf("status %d with %v, want 204 with a reason and a delay", empty.status, h)
					}
					if warnings := h.Values("Skein-Warning"); len(warnings) != 1 || !strings.Contains(warnings[0], "cannot reach broker 0") {
						t.Errorf("the warnings are %q", warnings)
					}

					r.set(func() {
						r.down[0] = false
						r.fault = nil
						r.slow = nil
					})
					proxy.want(proxy.poll("c", wait, ack), `t@0="far"`)
				})
			})
		}
	}
}
