package access

import (
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core"
)

// maxMembershipWeight bounds a groupIndex's cache, in ACLs and group names.
const maxMembershipWeight = 1 << 18

// groupIndex finds the ACLs of a caller's user groups. They only allow, so a path that drops the groups
// fails closed.
//
// It merges the ACLs once for each set of groups. A request therefore costs the same with 200 groups as
// with one.
type groupIndex struct {
	acls map[string][]core.ACL // by group name; immutable

	mu     sync.RWMutex
	cache  map[core.UserGroups]*membership
	weight int // of cache
}

// membership is what a policy says about a set of groups. It is immutable.
type membership struct {
	named     core.UserGroups // those that some ACL names
	anyHost   rules
	withHosts []string // the principals of the groups that have an ACL for a host
}

var noMembership membership

func (x *groupIndex) membershipOf(groups core.UserGroups) *membership {
	if groups.IsZero() || len(x.acls) == 0 {
		return &noMembership
	}
	x.mu.RLock()
	m := x.cache[groups]
	x.mu.RUnlock()
	if m != nil {
		return m
	}

	m, weight := x.merge(groups.Names())
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.cache == nil || x.weight+weight > maxMembershipWeight {
		x.cache = map[core.UserGroups]*membership{}
		x.weight = 0
	}
	x.cache[groups] = m
	x.weight += weight
	return m
}

func (x *groupIndex) merge(names []string) (_ *membership, weight int) {
	m := &membership{anyHost: rules{}}
	var named []string
	for _, name := range names {
		acls := x.acls[name]
		weight += 1 + len(acls)
		if len(acls) > 0 {
			named = append(named, name)
		}
		hasHosts := false
		for _, acl := range acls {
			if acl.Host == "" {
				m.anyHost.add(acl)
			} else {
				hasHosts = true
			}
		}
		if hasHosts {
			m.withHosts = append(m.withHosts, core.GroupPrefix+name)
		}
	}
	m.named = core.NewUserGroups(named...)
	return m, weight
}

// NamedGroups returns those of c's groups that some ACL names. The others grant nothing.
func (g *Guard) NamedGroups(c core.Caller) core.UserGroups {
	if c.Origin.Groups.IsZero() {
		return core.UserGroups{}
	}
	x, err := g.currentIndex()
	if err != nil {
		return core.UserGroups{}
	}
	return x.groups.membershipOf(c.Origin.Groups).named
}

// readersAmong returns those of c's groups that may read a topic from some host.
func (g *Guard) readersAmong(c core.Caller, topic string) (core.UserGroups, error) {
	x, err := g.currentIndex()
	if err != nil {
		return core.UserGroups{}, err
	}
	names := slices.DeleteFunc(c.Origin.Groups.Names(), func(name string) bool {
		gr := grants{own: rules{}}
		for _, acl := range x.groups.acls[name] {
			gr.own.add(acl)
		}
		return !gr.on(core.ResourceTopic, topic).has(core.OpRead)
	})
	return core.NewUserGroups(names...), nil
}
