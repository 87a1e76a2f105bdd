//go:build console

package console

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// PostRoutes returns the paths that accept forms.
func PostRoutes() (paths []string) {
	cfg := Config{Broker: &core.Broker{}, Guard: &guard.Guard{}}
	for _, p := range cfg.pages() {
		if p.submit != nil {
			paths = append(paths, p.path)
		}
	}
	return paths
}
