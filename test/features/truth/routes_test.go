//go:build integration

package truth

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/guard"
)

// withoutProbe lists the GET routes and console pages that report no state which a fault could
// hide, or none whose truth this test can know. A final * matches any rest.
var withoutProbe = map[string][]string{
	"describes only the broker that responds": {
		"/status", "/healthz/*", "/debug/pprof*", "/v1/whoami", "/v1/brokers/{ordinal}/logs*",
	},
	"is constant": {
		"/v1/openapi.yaml", "/v3/kafka", "/v3/kafka/{cluster}", "/v1/topic/{topic}/messages", "/ui/static/{file}", "/ui/{unknown...}",
	},
	"is a form or an action": {
		"/ui/topics/new", "/ui/topic/produce", "/ui/topic/settings", "/ui/topic/delete", "/ui/group/delete", "/ui/group/seek", "/ui/group/skip",
		"/ui/queue/settings", "/ui/queue/delete", "/ui/queue/seek", "/ui/queues/find", "/ui/schemas/new", "/ui/cluster/plan", "/ui/sign-*",
	},
	"returns records, not a status": {
		"/v1/topic/{topic}/stream", "/v1/standby/topics/{topic}/partitions/{partition}", "/ui/topic", "/ui/topic/value", "/ui/group/dead-letters",
	},
	"shows the topology or the connections, which the faults change": {
		"/v1/brokers", "/v1/generations", "/ui/cluster/generations", "/ui/clients",
	},
	"shows what is only in the memory of brokers, which a failure erases": {
		"/v1/queues/{queue}/records", "/v1/queues/{queue}/activity", "/v1/groups/{group}/blocked",
	},
	"reads the same list as a route that has a probe": {
		"/registry*", "/ui/schemas", "/ui/schema", "/ui/queue/schedules",
	},
	"needs authentication, which test/features/security covers": {
		"/v1/users", "/v1/tokens", "/v1/acls", "/v1/quotas", "/v1/restore/accounts", "/ui/access/*",
	},
	"needs a second cluster or an archive": {
		"/v1/links", "/ui/cluster/links", "/ui/cluster/backups",
	},
}

func isListed(route string) bool {
	for _, patterns := range withoutProbe {
		for _, pattern := range patterns {
			prefix, isPrefix := strings.CutSuffix(pattern, "*")
			if route == pattern || (isPrefix && strings.HasPrefix(route, prefix)) {
				return true
			}
		}
	}
	return false
}

func TestEveryRouteHasAProbe(t *testing.T) {
	var routes []string
	for route := range guard.Routes { // a route without a permission is not served
		if path, isRead := strings.CutPrefix(route, "GET "); isRead {
			routes = append(routes, path)
		}
	}
	console, err := os.ReadFile("../../../internal/transport/console/console.go")
	must(t, err)
	pages := regexp.MustCompile(`"(?:GET )?(/ui(?:/[^"]+)?)"`).FindAllStringSubmatch(string(console), -1)
	if len(pages) < 30 {
		t.Fatalf("found only %d console pages; has their table moved?", len(pages))
	}
	for _, match := range pages {
		routes = append(routes, match[1])
	}

	r := run{world: world{orderBytes: make([]string, len(ends["orders"]))}}
	probes := r.probes([]int{0})
	for _, route := range routes {
		hasProbe := slices.ContainsFunc(probes, func(p probe) bool { return p.route == route })
		if !hasProbe && !isListed(route) {
			t.Errorf("GET %s needs a probe, or a reason in withoutProbe", route)
		}
	}
}
