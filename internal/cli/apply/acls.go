package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/cli/accounts"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
)

// aclsPerRequest keeps a request with the longest names below the broker's limit of 64 KiB.
const aclsPerRequest = 40

// aclSet has all ACLs of a principal, in canonical form. They may come from several entries.
type aclSet struct {
	entry  // the first
	acls   []core.ACL
	queues []string // that the ACLs name exactly

	has map[core.ACL]bool // the elements of acls
}

// add ignores a repeated ACL, of which aliases could make millions.
func (s *aclSet) add(acl core.ACL) {
	if !s.has[acl] {
		s.has[acl] = true
		s.acls = append(s.acls, acl)
	}
}

// flagsToKeys translates the errors of accounts.Rule.
var flagsToKeys = strings.NewReplacer(
	"--topic", "topics", "--group", "groups (or queues)", "--transactional-id", "transactionalIds",
	"--subject", "subjects", "--schedule", "schedules", "--operation read", "operations: [read]", "--operation", "operations",
	"--cluster", "cluster", "--producer", "producer", "--consumer", "consumer", "--prefix", "prefix: true",
)

func (cfg *config) parseACLs(m *yamlfile.Mapping) {
	principal := parsePrincipal(m)
	queues := m.List("queues")
	rule := accounts.Rule{
		Producer:         m.Bool("producer"),
		Consumer:         m.Bool("consumer"),
		Operations:       without(m.List("operations"), nil), // each is combined with every name
		Topics:           m.List("topics"),
		Groups:           slices.Concat(m.List("groups"), queues),
		TransactionalIDs: m.List("transactionalIds"),
		Subjects:         m.List("subjects"),
		Schedules:        m.List("schedules"),
		Cluster:          m.Bool("cluster"),
		Prefix:           m.Bool("prefix"),
		Deny:             m.Bool("deny"),
		Host:             m.Text("host"),
	}
	i := slices.IndexFunc(cfg.acls, func(set *aclSet) bool { return set.Name == principal })
	if i < 0 {
		i = len(cfg.acls)
		cfg.acls = append(cfg.acls, &aclSet{entry: cfg.define(m, kindACLs, principal), has: map[core.ACL]bool{}})
	}
	grantsNothing := m.Has("operations") && len(rule.Operations) == 0 && !rule.Producer && !rule.Consumer
	if grantsNothing {
		return
	}
	if !rule.Prefix {
		cfg.acls[i].queues = append(cfg.acls[i].queues, queues...)
	}
	for _, name := range rule.NamesWithCommas() {
		cfg.warn(fmt.Sprintf("%s: %q is one name, because such names may contain commas; list several as separate items", m.At, name))
	}
	acls, err := rule.Expand(principal)
	if err != nil {
		m.Check("", errors.New(flagsToKeys.Replace(err.Error())))
	}
	for _, acl := range acls {
		acl, err := auth.CanonicalACL(acl)
		m.Check("", err)
		cfg.acls[i].add(acl)
	}
}

// planACLs adds one step for all principals, because the ACLs of "*" interact with the others.
func (p *planner) planACLs(ctx context.Context) {
	current := map[string][]core.ACL{}
	var result core.Policy
	for _, acl := range p.accounts.acls {
		current[acl.Principal] = append(current[acl.Principal], acl)
		if !p.cfg.defines(kindACLs, acl.Principal) {
			result.ACLs = append(result.ACLs, acl)
		}
	}
	wanted := map[string][]core.ACL{}
	for _, set := range p.cfg.acls {
		wanted[set.Name] = p.wantedACLs(set, current[set.Name])
		result.ACLs = append(result.ACLs, wanted[set.Name]...)
	}
	for _, u := range p.cfg.users {
		if len(current[u.principal()]) > 0 && !p.cfg.defines(kindACLs, u.principal()) {
			p.warn(fmt.Sprintf(`%s keeps its ACLs, because "acls" does not list it; to remove them, list it with "operations: []"`, u.object))
		}
	}

	var changes []change
	var all aclDiff
	for _, set := range p.cfg.acls {
		diff := compareACLs(current[set.Name], wanted[set.Name])
		p.check(set.entry, func() error { return p.checkACLs(diff, &result) })
		if len(diff.added) > 0 {
			p.warnOfUnknownQueues(ctx, set)
		}
		changes = append(changes, update(set.object, diff.details()...))
		all.added = append(all.added, diff.added...)
		all.removed = append(all.removed, diff.removed...)
	}
	run := func(ctx context.Context) error { return command.Explain(p.writeACLs(ctx, all), kindACLs) }
	p.steps = append(p.steps, step{changes, run})
}

// warnOfUnknownQueues finds misspelled names. They are no error, because a worker may create its queue.
func (p *planner) warnOfUnknownQueues(ctx context.Context, set *aclSet) {
	for _, name := range command.Distinct(set.queues) {
		if p.aborted != nil || name == "*" || p.cfg.defines(kindQueue, name) {
			continue
		}
		_, _, err := p.client.Queue(ctx, name)
		if isNotFound(err) {
			p.warn(fmt.Sprintf("the ACLs of %s name the queue %q, which neither the cluster nor the files have", set.Name, name))
		}
	}
}

type aclDiff struct{ added, removed []core.ACL }

func compareACLs(current, wanted []core.ACL) aclDiff {
	// Adding an ACL replaces a twin with ExcludeConfigs, and removing that twin would remove both.
	broadened := slices.Clone(current)
	for i := range broadened {
		broadened[i].ExcludeConfigs = false
	}
	return aclDiff{added: without(wanted, current), removed: without(broadened, wanted)}
}

func (d aclDiff) details() (lines []string) {
	for _, acl := range d.added {
		lines = append(lines, "+ "+formatACL(acl))
	}
	for _, acl := range d.removed {
		lines = append(lines, "- "+formatACL(acl))
	}
	return lines
}

func formatACL(acl core.ACL) string {
	words := []string{"allow", string(acl.Operation), "on", string(acl.Resource)}
	if acl.Deny {
		words[0] = "deny"
	}
	if acl.Prefix {
		words = append(words, "prefix")
	}
	if acl.Name != "" {
		words = append(words, command.PrintableID(acl.Name))
	}
	if acl.Host != "" {
		words = append(words, "from", acl.Host)
	}
	return strings.Join(words, " ")
}

// checkACLs validates the changes of one principal. result is the policy after all changes.
func (p *planner) checkACLs(diff aclDiff, result *core.Policy) error {
	for _, acl := range diff.added {
		if err := p.requireUser(acl.Principal); err != nil {
			return err
		}
	}
	if diff.mayLockOut(p.accounts.caller, p.accounts.groups, result) {
		return fmt.Errorf("you are %s, and could lose alter on the cluster, which managing ACLs needs; "+
			"keep that permission for all hosts, or apply the file as admin", p.accounts.caller)
	}
	return nil
}

// mayLockOut reports whether d could end the caller's permission to manage ACLs. The address and the
// certificate subject that the broker sees are unknown here, so ACLs for those do not count as keeping it.
func (d aclDiff) mayLockOut(caller string, groups []string, result *core.Policy) bool {
	concernsCaller := func(acl core.ACL) bool {
		mayBeOwnSubject := strings.HasPrefix(caller, "Cert:") && strings.Contains(acl.Principal, "=")
		group, isGroup := strings.CutPrefix(acl.Principal, core.GroupPrefix)
		isOwnGroup := isGroup && slices.Contains(groups, group)
		matches := acl.Principal == caller || acl.Principal == core.AnyPrincipal || mayBeOwnSubject || isOwnGroup
		coversAlter := acl.Operation == core.OpAlter || acl.Operation == core.OpAll
		return matches && coversAlter && acl.Resource == core.ResourceCluster
	}
	restrictions := slices.Concat(denies(d.added), allows(d.removed))
	if !slices.ContainsFunc(restrictions, concernsCaller) {
		return false
	}
	guard := access.New(access.Config{Policy: func() (*core.Policy, error) { return result, nil }, Audit: zerolog.Nop()})
	origin := core.Origin{Groups: core.NewUserGroups(groups...)}
	return !guard.Permits(core.Caller{Principal: caller, Origin: origin}, core.OpAlter, core.ResourceCluster, "")
}

// writeACLs orders its requests so that every intermediate state is safe. An operation that both the
// old and the new ACLs permit stays permitted, and one that neither permits stays forbidden.
func (p *planner) writeACLs(ctx context.Context, diff aclDiff) error {
	additions := slices.Concat(denies(diff.added), allows(diff.added))
	for batch := range slices.Chunk(additions, aclsPerRequest) {
		if err := p.client.AddACLs(ctx, batch); err != nil {
			return err
		}
	}
	removals := slices.Concat(allows(diff.removed), denies(diff.removed))
	for batch := range slices.Chunk(removals, aclsPerRequest) {
		if err := p.client.RemoveACLs(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func allows(acls []core.ACL) []core.ACL {
	return slices.DeleteFunc(slices.Clone(acls), func(acl core.ACL) bool { return acl.Deny })
}

func denies(acls []core.ACL) []core.ACL {
	return slices.DeleteFunc(slices.Clone(acls), func(acl core.ACL) bool { return !acl.Deny })
}
