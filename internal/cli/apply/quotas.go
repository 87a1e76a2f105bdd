package apply

import (
	"context"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
)

type quota struct {
	entry
	limits core.Quota
}

func (cfg *config) parseQuota(m *yamlfile.Mapping) {
	limits := core.Quota{
		Principal:             parsePrincipal(m),
		ProduceBytesPerSecond: yamlfile.Parsed(m, "produceRate", parseByteRate),
		FetchBytesPerSecond:   yamlfile.Parsed(m, "fetchRate", parseByteRate),
		Connections:           yamlfile.Parsed(m, "connections", parseConnections),
	}
	m.Check("principal", auth.CheckQuotaPrincipal(limits.Principal))
	cfg.quotas = append(cfg.quotas, quota{cfg.define(m, kindQuota, limits.Principal), limits})
}

func parseByteRate(text string) (int64, error) {
	if units.IsUnlimited(text) {
		return 0, nil
	}
	return units.ParseSize(strings.TrimSuffix(text, "/s"))
}

func parseConnections(text string) (int, error) {
	if units.IsUnlimited(text) {
		return 0, nil
	}
	return yamlfile.ParseCount(text)
}

func (p *planner) planQuota(q quota) error {
	if p.leavesOut(q.Name) {
		return nil
	}
	var current core.Quota
	for _, existing := range p.accounts.quotas {
		if existing.Principal == q.Name {
			current = existing
		}
	}
	var details differences
	details.compare("produceRate", formatByteRate(current.ProduceBytesPerSecond), formatByteRate(q.limits.ProduceBytesPerSecond))
	details.compare("fetchRate", formatByteRate(current.FetchBytesPerSecond), formatByteRate(q.limits.FetchBytesPerSecond))
	details.compare("connections", formatConnections(current.Connections), formatConnections(q.limits.Connections))
	details.compare("inherits the default", current.Inherit, false)
	p.add(update(q.object, details...), func(ctx context.Context) error { return p.client.PutQuota(ctx, q.limits) })
	if q.limits.IsEmpty() {
		return nil
	}
	return p.requireUser(q.Name)
}

func formatByteRate(n int64) string {
	if n == 0 {
		return "none"
	}
	return units.FormatSize(n) + "/s"
}

func formatConnections(n int) string {
	if n == 0 {
		return "none"
	}
	return strconv.Itoa(n)
}
