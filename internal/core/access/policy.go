package access

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// opSet is a set of operations.
type opSet uint16

const (
	canRead opSet = 1 << iota
	canWrite
	canCreate
	canDelete
	canAlter
	canDescribe
	canDescribeConfigs
	canAlterConfigs
	canIdempotentWrite
	canListAccounts // users and ACLs
	canListQuotas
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
	case core.OpIdempotentWrite:
		return canIdempotentWrite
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
	if acl.Resource == core.ResourceCluster {
		ops |= listsOf(acl, ops)
	}
	// On a group, describe and alter cover its configs even with ExcludeConfigs. Stored ACLs rely on
	// that, and narrowing a stored deny would grant access.
	withConfigs := !acl.ExcludeConfigs || acl.Resource == core.ResourceGroup
	if withConfigs && ops&canDescribe != 0 {
		ops |= canDescribeConfigs
	}
	if withConfigs && ops&canAlter != 0 {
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

// listsOf returns the lists that ops on the cluster cover. Describe reveals them only where it has
// Kafka's meaning, so that older ACLs grant no more than they did.
func listsOf(acl core.ACL, ops opSet) opSet {
	switch {
	case acl.ExcludeConfigs && ops&canDescribe != 0:
		return canListAccounts
	case !acl.ExcludeConfigs && ops&canAlter != 0:
		return canListAccounts | canListQuotas
	case ops&canDescribeConfigs != 0, !acl.Deny && ops&canAlterConfigs != 0:
		return canListQuotas
	}
	return 0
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

func (r rules) add(acl core.ACL) {
	if r[acl.Resource] == nil {
		r[acl.Resource] = &patterns{literals: map[string]effect{}, prefixes: map[string]effect{}}
	}
	r[acl.Resource].add(acl)
}

// scope is the clients that an ACL applies to.
type scope struct {
	principal string
	network   netip.Prefix // zero for all hosts
}

// index is a core.Policy arranged for lookups. It is immutable.
type index struct {
	source   *core.Policy
	rules    map[scope]rules
	networks map[string][]netip.Prefix // of each principal's scopes
	quotas   map[string]core.Quota
	reserved rules // the ACLs of all principals for schedules
	groups   *groupIndex
}

func newIndex(p *core.Policy) *index {
	x := &index{source: p, rules: map[scope]rules{}, networks: map[string][]netip.Prefix{}, quotas: map[string]core.Quota{}, reserved: rules{}}
	x.groups = &groupIndex{acls: map[string][]core.ACL{}}
	for _, acl := range p.ACLs {
		s := scope{principal: acl.Principal}
		if acl.Host != "" {
			s.network = acl.Network()
		}
		if x.rules[s] == nil {
			x.rules[s] = rules{}
			if acl.Host != "" {
				x.networks[s.principal] = append(x.networks[s.principal], s.network)
			}
		}
		x.rules[s].add(acl)
		if acl.Resource == core.ResourceSchedule {
			x.reserved.add(acl)
		}
		if name, isGroup := strings.CutPrefix(acl.Principal, core.GroupPrefix); isGroup {
			x.groups.acls[name] = append(x.groups.acls[name], acl)
		}
	}
	for _, q := range p.Quotas {
		x.quotas[q.Principal] = q
	}
	return x
}

func (x *index) grantsOf(principal string, from core.Origin) grants {
	gr := grants{own: x.rules[scope{principal: principal}], reserved: x.reserved}
	x.addHostRules(&gr, principal, from.Addr)
	if principal != core.Anonymous {
		gr.shared = x.rules[scope{principal: core.AnyPrincipal}]
		x.addHostRules(&gr, core.AnyPrincipal, from.Addr)
	}
	member := x.groups.membershipOf(from.Groups)
	gr.ofGroups = member.anyHost
	for _, group := range member.withHosts {
		x.addHostRules(&gr, group, from.Addr)
	}
	quota, hasQuota := x.quotas[principal]
	if from.Subject != "" {
		subject := "User:" + from.Subject
		if r := x.rules[scope{principal: subject}]; r != nil {
			gr.narrow = append(gr.narrow, r)
		}
		x.addHostRules(&gr, subject, from.Addr)
		if !hasQuota {
			quota, hasQuota = x.quotas[subject]
		}
	}
	if gr.quota = quota; !hasQuota || quota.Inherit {
		fallback := x.quotas[core.AnyPrincipal]
		gr.quota.ProduceBytesPerSecond = cmp.Or(quota.ProduceBytesPerSecond, fallback.ProduceBytesPerSecond)
		gr.quota.FetchBytesPerSecond = cmp.Or(quota.FetchBytesPerSecond, fallback.FetchBytesPerSecond)
		gr.quota.Connections = cmp.Or(quota.Connections, fallback.Connections)
	}
	return gr
}

// addHostRules adds the ACLs of a principal that name a host. An unknown address gets every deny and
// no allow.
func (x *index) addHostRules(gr *grants, principal string, addr netip.Addr) {
	for _, network := range x.networks[principal] {
		if r := x.rules[scope{principal, network}]; !addr.IsValid() {
			gr.denying = append(gr.denying, r)
		} else if network.Contains(addr) {
			gr.narrow = append(gr.narrow, r)
		}
	}
}

// grants is the part of a policy that applies to one caller. The zero value permits nothing.
type grants struct {
	superuser   bool
	own, shared rules
	ofGroups    rules   // for the caller's user groups
	narrow      []rules // for the caller's host or certificate subject
	denying     []rules // only their denies count
	reserved    rules   // as in index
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
	if former, isRetired := topology.ParseRetiredName(name); isRetired && resource == core.ResourceTopic {
		if former == "" {
			return 0
		}
		return gr.on(resource, former) // a new name must not get around a deny
	}
	e := gr.match(resource, name)
	if resource == core.ResourceTopic { // as in Kafka, create on the cluster covers all topics
		e.allow |= gr.on(core.ResourceCluster, "") & canCreate
	}
	return e.allow &^ e.deny
}

func (gr *grants) match(resource core.ResourceType, name string) effect {
	e := gr.own[resource].match(name).plus(gr.shared[resource].match(name))
	e = e.plus(gr.ofGroups[resource].match(name))
	for _, r := range gr.narrow {
		e = e.plus(r[resource].match(name))
	}
	for _, r := range gr.denying {
		e.deny |= r[resource].match(name).deny
	}
	return e
}

// covers reports whether any of the ACLs is for a type of resource.
func (gr *grants) covers(resource core.ResourceType) bool {
	has := func(r rules) bool { return r[resource] != nil }
	return has(gr.own) || has(gr.shared) || has(gr.ofGroups) || slices.ContainsFunc(gr.narrow, has)
}

// mayNameSchedule reports whether the caller may set a schedule with this name. A name is free for
// everyone until an ACL allows it to someone.
func (gr *grants) mayNameSchedule(name string) bool {
	own := gr.match(core.ResourceSchedule, name)
	if own.deny.has(core.OpWrite) {
		return false
	}
	isReserved := gr.reserved[core.ResourceSchedule].match(name).allow.has(core.OpWrite)
	return !isReserved || own.allow.has(core.OpWrite)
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
		*c = topology.TopicConfig{Partitioner: c.Partitioner, MaxRecordBytes: c.MaxRecordBytes, CleanupPolicy: c.CleanupPolicy, KeepKeyOrder: c.KeepKeyOrder}
	}
}
