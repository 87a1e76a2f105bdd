package access

import (
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// opSet is a set of operations.
type opSet uint8

const (
	canRead opSet = 1 << iota
	canWrite
	canCreate
	canDelete
	canAlter
	canDescribe
	canDescribeConfigs
	canAlterConfigs
	canAll opSet = 1<<iota - 1
)

func setOf(op core.Operation) opSet {
	switch op {
	case core.OpRead:
		return canRead
	case core.OpWrite:
		return canWrite
	case core.OpCreate:
		return canCreate
	case core.OpDelete:
		return canDelete
	case core.OpAlter:
		return canAlter
	case core.OpDescribe:
		return canDescribe
	case core.OpDescribeConfigs:
		return canDescribeConfigs
	case core.OpAlterConfigs:
		return canAlterConfigs
	case core.OpAll:
		return canAll
	}
	return 0
}

func (s opSet) has(op core.Operation) bool {
	want := setOf(op)
	return want != 0 && s&want == want
}

// effect is the combined result of some ACLs.
type effect struct{ allow, deny opSet }

func (e effect) plus(o effect) effect { return effect{e.allow | o.allow, e.deny | o.deny} }

func effectOf(acl core.ACL) effect {
	ops := setOf(acl.Operation)
	if !acl.Deny && ops&(canRead|canWrite|canDelete|canAlter) != 0 {
		ops |= canDescribe
	}
	if !acl.ExcludeConfigs && ops&canDescribe != 0 {
		ops |= canDescribeConfigs
	}
	if !acl.ExcludeConfigs && ops&canAlter != 0 {
		ops |= canAlterConfigs
	}
	if acl.Deny {
		return effect{deny: ops}
	}
	if ops&canAlterConfigs != 0 {
		ops |= canDescribeConfigs
	}
	return effect{allow: ops}
}

// patterns holds the ACLs of one principal for one resource type.
type patterns struct {
	literals, prefixes map[string]effect
	prefixLengths      []int // distinct
}

func (p *patterns) add(acl core.ACL) {
	if acl.Name == "*" {
		acl.Name, acl.Prefix = "", true
	}
	into := p.literals
	if acl.Prefix {
		into = p.prefixes
		if !slices.Contains(p.prefixLengths, len(acl.Name)) {
			p.prefixLengths = append(p.prefixLengths, len(acl.Name))
		}
	}
	into[acl.Name] = into[acl.Name].plus(effectOf(acl))
}

func (p *patterns) match(name string) effect {
	if p == nil {
		return effect{}
	}
	e := p.literals[name]
	for _, n := range p.prefixLengths {
		if n <= len(name) {
			e = e.plus(p.prefixes[name[:n]])
		}
	}
	return e
}

// rules holds the ACLs of one principal.
type rules map[core.ResourceType]*patterns

// index is a core.Policy arranged for lookups. It is immutable.
type index struct {
	source *core.Policy
	rules  map[string]rules
	quotas map[string]core.Quota
}

func newIndex(p *core.Policy) *index {
	x := &index{source: p, rules: map[string]rules{}, quotas: map[string]core.Quota{}}
	for _, acl := range p.ACLs {
		if x.rules[acl.Principal] == nil {
			x.rules[acl.Principal] = rules{}
		}
		r := x.rules[acl.Principal]
		if r[acl.Resource] == nil {
			r[acl.Resource] = &patterns{literals: map[string]effect{}, prefixes: map[string]effect{}}
		}
		r[acl.Resource].add(acl)
	}
	for _, q := range p.Quotas {
		x.quotas[q.Principal] = q
	}
	return x
}

func (x *index) grantsOf(principal string) grants {
	gr := grants{own: x.rules[principal]}
	if principal != core.Anonymous {
		gr.shared = x.rules[core.AnyPrincipal]
	}
	var ok bool
	if gr.quota, ok = x.quotas[principal]; !ok {
		gr.quota = x.quotas[core.AnyPrincipal]
	}
	return gr
}

// grants is the part of a policy that applies to one caller. The zero value permits nothing.
type grants struct {
	superuser   bool
	own, shared rules
	quota       core.Quota
}

// on returns the operations that are permitted on a resource.
func (gr *grants) on(resource core.ResourceType, name string) opSet {
	internal := resource == core.ResourceTopic && topology.IsInternalTopic(name)
	switch {
	case gr.superuser && (!internal || name == topology.TopicsTopic.Name):
		return canAll
	case internal:
		return 0
	}
	e := gr.match(resource, name)
	if resource == core.ResourceTopic { // as in Kafka, create on the cluster covers all topics
		e.allow |= gr.on(core.ResourceCluster, "") & canCreate
	}
	return e.allow &^ e.deny
}

func (gr *grants) match(resource core.ResourceType, name string) effect {
	return gr.own[resource].match(name).plus(gr.shared[resource].match(name))
}

func (gr *grants) hidesTopic(name string) bool {
	return !gr.on(core.ResourceTopic, name).has(core.OpDescribe)
}

// redact removes the settings of t unless the caller may describe its configs. It keeps those that
// clients need to produce and consume.
func (gr *grants) redact(t *core.TopicInfo) {
	if gr.on(core.ResourceTopic, t.Name).has(core.OpDescribeConfigs) {
		return
	}
	for _, c := range []*topology.TopicConfig{&t.Config, &t.EffectiveConfig} {
		*c = topology.TopicConfig{Partitioner: c.Partitioner, MaxRecordBytes: c.MaxRecordBytes, CleanupPolicy: c.CleanupPolicy}
	}
}
