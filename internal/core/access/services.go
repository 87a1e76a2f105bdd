package access

import "github.com/skeinmq/skein/internal/core"

// Filter returns a test of Permits that uses one version of the policy. Unlike Permits, it fails if
// there is none, so that a list is never wrongly empty.
func (g *Guard) Filter(c core.Caller, op core.Operation, resource core.ResourceType) (func(name string) bool, error) {
	gr, err := g.requireList(c, resource)
	return func(name string) bool { return gr.on(resource, name).has(op) }, err
}

// Changed audits a change by a service that checks permissions itself.
func (g *Guard) Changed(c core.Caller, action, name string, detail any, err error) {
	g.audit.changed(c, action, name, detail, err)
}
