package queues

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// A queue can keep a topic's retention waiting, and so stop its writes. Reading the topic must therefore not
// suffice to attach a queue to it (Q10). Only the coordinator knows which topics of a request are new, and
// only the caller's broker knows its permissions. So the request lists the topics that its caller may not
// attach, and the coordinator rejects it if it would.

func (cfg *Config) mayAttach(c core.Caller, topic string) bool {
	return cfg.Permits(c, core.OpWrite, core.ResourceTopic, topic) || cfg.Permits(c, core.OpAlter, core.ResourceTopic, topic)
}

// withCaller returns r as a request of c.
func (pr *peers) withCaller(c core.Caller, r changeRequest) changeRequest {
	named := slices.Clone(r.AddTopics)
	if r.Topics != nil {
		named = append(named, *r.Topics...)
	}
	for _, start := range r.Starts {
		named = append(named, start.Topic)
	}
	slices.Sort(named)
	r.Principal = c.Principal
	r.ReadOnly = slices.DeleteFunc(slices.Compact(named), func(topic string) bool { return pr.cfg.mayAttach(c, topic) })
	return r
}

// submitFor is submitChange for a request with ReadOnly.
func (pr *peers) submitFor(ctx context.Context, c core.Caller, r changeRequest) (changeResult, error) {
	result, err := pr.submitChange(ctx, r)
	if err != nil || result.Denied == "" {
		return result, err
	}
	denial := pr.cfg.Authorize(c, core.OpWrite, core.ResourceTopic, result.Denied)
	if denial == nil { // a partition's leader knows the caller's name, but not its address
		denial = fmt.Errorf("%w: the caller needs write on topic %q", topology.ErrForbidden, result.Denied)
	}
	return changeResult{}, fmt.Errorf("%w, or alter, to attach queue %q, which would keep the topic's records from expiring; "+
		"ask the topic's owner to declare the queue, as with 'broker apply'", denial, r.Name)
}

// deniedTopic returns a topic of r.ReadOnly that d adds to old, and whose retention would wait for it. It
// returns "" if there is none. old may be nil.
func (co *Coordinator) deniedTopic(old, d *catalog.Definition, r *changeRequest) string {
	for _, name := range r.ReadOnly {
		hadTopic := old != nil && slices.Contains(old.Topics, name)
		if hadTopic || !slices.Contains(d.Topics, name) {
			continue
		}
		t, _ := co.cfg.Topics.Lookup(name) // a missing topic will have the default settings
		if t.Config.WaitsFor(&d.Queue) {
			return name
		}
	}
	return ""
}
