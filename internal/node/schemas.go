package node

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
)

func (n *node) makeSchemas() (err error) {
	cfg := registry.Config{Config: n.statelogConfig("schemas"), Access: unrestricted{}, Registerer: n.registry}
	if n.acls != nil {
		cfg.Access = n.acls
	}
	if n.cfg.SchemaRegistry.URL != "" {
		if cfg.External, err = remote.New(remote.Config(n.cfg.SchemaRegistry)); err != nil {
			return fmt.Errorf("invalid schema-registry-url: %w", err)
		}
	}
	n.schemas = registry.New(cfg)
	n.decoder = serde.NewDecoder(n.schemas.Cache())
	n.handleCalls(n.schemas.Calls())
	return nil
}

func (t *importTarget) ImportSchemas(ctx context.Context, set core.SchemaSet) error {
	return t.n.schemas.Restore(ctx, set)
}

// authorizer returns nil while authentication is off.
func (n *node) authorizer() core.Authorizer {
	if n.acls == nil {
		return nil
	}
	return n.acls
}

// unrestricted implements registry.Access while authentication is off.
type unrestricted struct{}

func (unrestricted) Authorize(core.Caller, core.Operation, core.ResourceType, string) error {
	return nil
}
func (unrestricted) Changed(core.Caller, string, string, any, error) {}

func (unrestricted) Filter(core.Caller, core.Operation, core.ResourceType) (func(string) bool, error) {
	return func(string) bool { return true }, nil
}
