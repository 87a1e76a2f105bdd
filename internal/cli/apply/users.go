package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/cli/accounts"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type user struct {
	entry
	password string // "" if it is in a Secret of the Helm chart
}

func (u user) principal() string { return "User:" + u.Name }

func (cfg *config) parseUser(m *yamlfile.Mapping) {
	name := m.Required("name")
	m.Check("name", auth.CheckUserName(name))
	if cfg.inChartValues && !m.Contains("passwordFile") {
		m.Get("passwordSecret") // only the chart can read the Secret
		cfg.users = append(cfg.users, user{entry: cfg.define(m, kindUser, name)})
		return
	}
	password, err := apiclient.ReadSecret(requiredPath(m, "passwordFile"))
	m.Check("passwordFile", err)
	m.Check("passwordFile", auth.CheckPassword(password))
	cfg.users = append(cfg.users, user{cfg.define(m, kindUser, name), password})
}

// requiredPath returns the value of a key that names a file, relative to the file of m.
func requiredPath(m *yamlfile.Mapping, key string) string {
	path := m.Required(key)
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(m.At.File), path)
}

func parsePrincipal(m *yamlfile.Mapping) string {
	principal, err := auth.CanonicalPrincipal(accounts.ParsePrincipal(m.Required("principal")))
	m.Check("principal", err)
	return principal
}

// accountState is the cluster's accounts at the start of a plan.
type accountState struct {
	caller string   // the principal that runs the command
	groups []string // of the caller
	users  []core.UserInfo
	tokens []core.TokenInfo
	acls   []core.ACL
	quotas []core.Quota

	removed auth.Removed
}

func (s accountState) hasUser(name string) bool {
	return slices.ContainsFunc(s.users, func(u core.UserInfo) bool { return u.Name == name })
}

// loadAccounts does nothing for files without accounts, which need neither authentication nor an administrator.
func (p *planner) loadAccounts(ctx context.Context) (err error) {
	if len(p.cfg.users)+len(p.cfg.tokens)+len(p.cfg.acls)+len(p.cfg.quotas) == 0 {
		return nil
	}
	identity, _, err := p.client.Identity(ctx)
	if err != nil {
		return err
	}
	p.accounts.caller = identity.Principal
	p.accounts.groups = identity.Groups
	p.accounts.users, _, err = p.client.Users(ctx)
	if err != nil {
		return err
	}
	if len(p.cfg.tokens) > 0 { // the other lists need fewer permissions
		p.accounts.tokens, _, err = p.client.Tokens(ctx)
		if err != nil {
			return err
		}
	}
	p.accounts.acls, _, err = p.client.ACLs(ctx)
	if err != nil {
		return err
	}
	p.accounts.quotas, _, err = p.client.Quotas(ctx)
	if err != nil {
		return err
	}
	p.accounts.removed, err = accounts.ReadRemoved(ctx, p.client)
	return err
}

// requireUser fails if a principal names a user that neither the cluster nor the files have.
func (p *planner) requireUser(principal string) error {
	name, required := auth.RequiredUser(principal)
	if !required || p.cfg.defines(kindUser, name) || p.accounts.hasUser(name) {
		return nil
	}
	return fmt.Errorf(`user %q does not exist; add it under "users"`, name)
}

func (p *planner) planUser(ctx context.Context, u user) error {
	if p.leavesOut(u.principal()) {
		return nil
	}
	if u.password == "" {
		return p.planChartUser(u)
	}
	if p.accounts.isDeleted(u.principal()) {
		p.questions = append(p.questions, fmt.Sprintf("User %s was deleted. Create it again?", command.PrintableID(u.Name)))
	}
	if u.password != strings.TrimSpace(u.password) {
		p.warn(fmt.Sprintf("the password of %s starts or ends with white space, which counts as part of it", u.object))
	}
	if !p.accounts.hasUser(u.Name) {
		if p.cfg.access.has(u) {
			return p.planUserWithAccess(u)
		}
		p.putUser(creation(u.object), u)
		return nil
	}
	matches, err := p.passwordMatches(ctx, u)
	if err != nil {
		return err
	}
	if matches {
		p.add(update(u.object), nil)
		return nil
	}
	isUnfinished, err := p.isUnfinished(ctx, u)
	if err != nil {
		return err
	}
	if isUnfinished {
		return p.planUserWithAccess(u)
	}
	p.putUser(update(u.object, "password"), u)
	return nil
}

// putUser appends the step that creates u or sets its password.
func (p *planner) putUser(c change, u user) {
	p.add(c, func(ctx context.Context) error { return p.client.PutUser(ctx, u.Name, u.password) })
}

// planChartUser only requires the user to exist, because its password is unknown.
func (p *planner) planChartUser(u user) error {
	if !p.accounts.hasUser(u.Name) {
		return errors.New("it does not exist, and its password is in a Secret of the Helm chart; " +
			"install the chart, or create the user with 'broker users create'")
	}
	p.warn(fmt.Sprintf("the password of %s is in a Secret of the Helm chart, so it is neither compared nor set", u.object))
	p.add(update(u.object), nil)
	return nil
}

// passwordMatches logs in as the user, because no route reveals a credential. Setting the same password
// again would not be harmless: it ends the user's sessions, own tokens and SCRAM connections.
func (p *planner) passwordMatches(ctx context.Context, u user) (bool, error) {
	credentials := apiclient.Credentials{TLS: p.conn.Credentials.TLS, User: u.Name, Password: u.password}
	client, err := apiclient.New(apiclient.Config{Brokers: p.client.URL(), Credentials: credentials, Timeout: p.conn.Timeout})
	if err != nil {
		return false, err
	}
	defer client.Close()
	principal, err := client.WhoAmI(ctx)
	switch {
	case apiclient.StatusOf(err) == http.StatusUnauthorized:
		return false, nil
	case apiclient.ReasonOf(err) == topology.ReasonConnectionQuota:
		return true, nil // the user's applications fill its quota, which applies only after a login
	}
	return principal == u.principal(), err
}
