package access

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// AuthorizeRestore requires what the management of accounts does, because a restore creates users:
// alter on the cluster, and credentials even while authentication is optional.
func (g *Guard) AuthorizeRestore(c core.Caller) error {
	if err := g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil || c.Principal != "" {
		return err
	}
	return fmt.Errorf("%w: a restore needs credentials", topology.ErrUnauthenticated)
}

// Restored audits a step of a restore.
func (g *Guard) Restored(c core.Caller, action, name string, detail any, err error) {
	g.audit.changed(c, action, name, detail, err)
}
