package apply

import (
	"context"
	"crypto/sha256"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
)

// The Helm chart's Job applies only the entries that an upgrade changes, so that a new password restores
// no ACL that was revoked by hand. But deleting a user deletes its ACLs and quota, and it must not return
// without its denies. The Job therefore has a second file, whose entries apply only to users that it creates.
//
// The broker accepts ACLs only for a user that exists, and a run may end after any write. Such a user is
// therefore created in three steps:
//
//  1. It gets an interim password, which no application has.
//  2. It gets its quota and ACLs.
//  3. It gets its password.
//
// A later run recognizes the interim password, and finishes the steps.

// accessFileVariable names the second file. It is no flag, because the Job runs the brokers' image, which
// may be older than the chart and must still be able to set a password.
const accessFileVariable = "SKEIN_NEW_USER_ACCESS_FILE"

// accessFile has the entries for ACLs and quotas. Each is parsed only when it is needed, so that a mistake
// in one does not prevent a change of password.
type accessFile struct {
	path    string
	entries map[object][]*yaml.Node
}

// readAccessFile returns a file without entries if the variable is not set.
func readAccessFile(env *command.Env) (accessFile, error) {
	file := accessFile{path: env.Getenv(accessFileVariable), entries: map[object][]*yaml.Node{}}
	if file.path == "" {
		return file, nil
	}
	documents, err := yamlfile.Read(env, file.path, accessFileVariable)
	if err != nil {
		return accessFile{}, err
	}
	for _, node := range documents {
		document := yamlfile.NewMapping(file.path, node)
		for key, kind := range map[string]string{"acls": kindACLs, "quotas": kindQuota} {
			for _, entry := range principalEntries(document, key) {
				o := object{kind, parsePrincipal(yamlfile.NewMapping(file.path, entry))}
				file.entries[o] = append(file.entries[o], entry)
			}
		}
		if err := document.Err(); err != nil {
			return accessFile{}, err
		}
	}
	return file, nil
}

// has reports whether the file has ACLs or a quota for u.
func (f accessFile) has(u user) bool {
	return f.entries[object{kindACLs, u.principal()}] != nil || f.entries[object{kindQuota, u.principal()}] != nil
}

// addAccess adds the ACLs and the quota of u from the access file, unless cfg defines them already.
func (cfg *config) addAccess(u user) error {
	var problems []error
	add := func(kind string, parse func(*yamlfile.Mapping)) {
		if cfg.defines(kind, u.principal()) {
			return
		}
		for _, node := range cfg.access.entries[object{kind, u.principal()}] {
			m := yamlfile.NewMapping(cfg.access.path, node)
			parse(m)
			problems = append(problems, m.Finish())
		}
	}
	add(kindACLs, cfg.parseACLs)
	add(kindQuota, cfg.parseQuota)
	return yamlfile.Join(problems)
}

// interim returns u with its interim password.
func (u user) interim() user {
	u.password = fmt.Sprintf("%x", sha256.Sum256([]byte("interim password\x00"+u.password)))
	return u
}

// planUserWithAccess plans the first step for a new user, and leaves the last in p.unfinished.
func (p *planner) planUserWithAccess(u user) error {
	p.putUser(creation(u.object), u.interim())
	p.unfinished = append(p.unfinished, u)
	return p.cfg.addAccess(u)
}

// isUnfinished reports whether an earlier run has left an existing user with its interim password.
func (p *planner) isUnfinished(ctx context.Context, u user) (bool, error) {
	if !p.cfg.access.has(u) {
		return false, nil
	}
	return p.passwordMatches(ctx, u.interim())
}
