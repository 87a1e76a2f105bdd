package console

import "github.com/skeinmq/skein/internal/core"

// PagePaths returns the paths of a broker's pages, except those for signing in and out.
func PagePaths() []string {
	paths := []string{"/ui/"}
	for _, p := range (&Config{Broker: &core.Broker{}}).pages() {
		paths = append(paths, p.path)
	}
	return paths
}
