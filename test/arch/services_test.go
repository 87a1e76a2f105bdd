package arch

import (
	"slices"
	"strings"
	"testing"
)

// services make the broker's decisions. The rules below include their subpackages.
var services = []string{"admin", "auth", "consuming", "data", "kafkagroups", "localdb", "ownership", "producing", "replication", "topics", "transactions"}

// under reports whether path is one of the named internal packages or a subpackage of one.
func under(path string, names ...string) bool {
	rel, ok := strings.CutPrefix(path, module+"/internal/")
	top, _, _ := strings.Cut(rel, "/")
	return ok && slices.Contains(names, top)
}

func TestServicesAndTransportsMeetOnlyInCore(t *testing.T) {
	for _, p := range list(t, "./internal/...") {
		from := p.ImportPath
		if slices.Contains(twins, strings.TrimPrefix(from, module+"/")) {
			continue
		}
		for _, to := range p.Imports {
			http := strings.Contains(to, "net/http") || to == "net/url" || under(to, "httpd", "transport")
			if http && (under(from, services...) || under(from, "core")) {
				t.Errorf("service %s imports %s", from, to)
			}
			if under(from, "transport", "core") && under(to, services...) {
				t.Errorf("%s imports service %s", from, to)
			}
		}
	}
}
