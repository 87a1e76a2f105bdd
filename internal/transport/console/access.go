package console

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The pages for users, ACLs, tokens and quotas. Each has one form that adds an entry, and a button in
// each row that posts the entry as "delete".

func showUsers(r *request) (any, error) {
	all, err := r.Broker.SecurityAdmin.ListUsers(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	return searched(r, all, func(u core.UserInfo) []string { return []string{u.Name} }), nil
}

func changeUser(r *request) (string, error) {
	accounts := r.Broker.SecurityAdmin
	if name := r.Get("delete"); name != "" {
		if err := r.confirm("Delete user", "The user "+name+" will be deleted with its tokens, ACLs and quota. This cannot be undone."); err != nil {
			return "", err
		}
		return "/ui/access/users?done=deleted", accounts.DeleteUser(r.ctx, r.Caller, name)
	}
	// PutUser both creates and changes, but a typo must not reset a password or add an account.
	all, err := accounts.ListUsers(r.ctx, r.Caller)
	name, editing := cmp.Or(r.Get("edit"), r.Get("user")), r.Get("edit") != ""
	switch exists := slices.ContainsFunc(all, func(u core.UserInfo) bool { return u.Name == name }); {
	case err != nil:
		return "", err
	case exists && !editing:
		return "", fmt.Errorf("%w: user %q already exists", topology.ErrConflict, name)
	case !exists && editing:
		return "", fmt.Errorf("user %.255q %w", name, topology.ErrNotFound)
	}
	if password := r.in.PostForm.Get("password"); password != "" {
		return "/ui/access/users?done=changed", accounts.PutUser(r.ctx, r.Caller, name, password)
	}
	password := rand.Text()
	if err := accounts.PutUser(r.ctx, r.Caller, name, password); err != nil {
		return "", err
	}
	r.Secret = &secret{"The password of " + name, password, r.Caller.Principal}
	return "", nil
}

type aclRow struct{ core.ACL }

// JSON identifies the ACL in a form.
func (a aclRow) JSON() (string, error) {
	b, err := json.Marshal(a.ACL)
	return string(b), err
}

// Target describes the resources that the ACL applies to.
func (a aclRow) Target() string {
	switch {
	case a.Resource == core.ResourceCluster:
		return "the cluster"
	case a.Prefix:
		return fmt.Sprintf("every %s that starts with %s", a.Resource, a.Name)
	case a.Name == "*":
		return fmt.Sprintf("every %s", a.Resource)
	}
	return fmt.Sprintf("%s %s", a.Resource, a.Name)
}

func showACLs(r *request) (any, error) {
	all, err := r.Broker.SecurityAdmin.ListACLs(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	rows := make([]aclRow, len(all))
	for i, a := range all {
		rows[i] = aclRow{a}
	}
	return searched(r, rows, func(a aclRow) []string { return []string{a.Principal, a.Target()} }), nil
}

func changeACLs(r *request) (string, error) {
	if text := r.Get("delete"); text != "" {
		var a core.ACL
		if err := json.Unmarshal([]byte(text), &a); err != nil {
			return "", core.Invalid("ACL: %v", err)
		}
		verb := "allows"
		if a.Deny {
			verb = "denies"
		}
		effect := fmt.Sprintf("The ACL that %s %s the operation %q on %s will be removed.", verb, a.Principal, a.Operation, aclRow{a}.Target())
		if err := r.confirm("Remove ACL", effect); err != nil {
			return "", err
		}
		return r.With("done", "deleted"), r.Broker.SecurityAdmin.RemoveACLs(r.ctx, r.Caller, []core.ACL{a})
	}
	effect, err := units.ParseEnum(r.Get("effect"), "allow", "deny")
	if err != nil {
		return "", core.Invalid("effect: %v", err)
	}
	a := core.ACL{
		Principal: strings.TrimSpace(r.Get("principal")), Deny: effect == "deny", Operation: core.Operation(r.Get("operation")),
		Resource: core.ResourceType(r.Get("resource")), Name: r.Get("name"), Host: strings.TrimSpace(r.Get("host")),
	}
	if a.Name != "*" {
		a.Name, a.Prefix = strings.CutSuffix(a.Name, "*")
	}
	return r.With("done", "changed"), r.Broker.SecurityAdmin.AddACLs(r.ctx, r.Caller, []core.ACL{a})
}

func showTokens(r *request) (any, error) {
	all, err := r.Broker.SecurityAdmin.ListTokens(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	rows := make([]tokenRow, len(all))
	for i, t := range all {
		rows[i] = tokenRow{t, t.ExpiresSoon(time.Now())}
	}
	return searched(r, rows, func(t tokenRow) []string { return []string{t.ID, t.User, t.Description} }), nil
}

func changeTokens(r *request) (string, error) {
	if id := r.Get("delete"); id != "" {
		if err := r.confirm("Revoke token", "Clients that use the token "+id+" will lose access."); err != nil {
			return "", err
		}
		return r.With("done", "deleted"), r.Broker.SecurityAdmin.RevokeToken(r.ctx, r.Caller, id)
	}
	var ttl time.Duration
	if text := strings.TrimSpace(r.Get("ttl")); text != "" {
		var err error
		if ttl, err = units.ParseDuration(text); err != nil || ttl <= 0 {
			return "", core.Invalid("lifetime %.40q: must be a positive duration, such as 12h or 30d", text)
		}
	}
	user := strings.TrimPrefix(strings.TrimSpace(r.Get("user")), "User:")
	_, value, err := r.Broker.SecurityAdmin.CreateToken(r.ctx, r.Caller, user, r.Get("description"), ttl)
	if err == nil {
		r.Secret = &secret{"The new token of " + user, value, r.Caller.Principal}
	}
	return "", err
}

// quotaRow has the limits as the form takes them. An empty one is not set.
type quotaRow struct {
	Principal, Produce, Fetch, Connections string
	Inherit                                bool
}

func showQuotas(r *request) (any, error) {
	all, err := r.Broker.SecurityAdmin.ListQuotas(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	unlessZero := func(n int64, text string) string {
		if n == 0 {
			return ""
		}
		return text
	}
	rate := func(n int64) string { return unlessZero(n, units.FormatSize(n)) }
	rows := make([]quotaRow, len(all))
	for i, q := range all {
		connections := unlessZero(int64(q.Connections), strconv.Itoa(q.Connections))
		rows[i] = quotaRow{q.Principal, rate(q.ProduceBytesPerSecond), rate(q.FetchBytesPerSecond), connections, q.Inherit}
	}
	return searched(r, rows, func(q quotaRow) []string { return []string{q.Principal} }), nil
}

func changeQuota(r *request) (string, error) {
	if principal := r.Get("delete"); principal != "" {
		if err := r.confirm("Delete quota", "The quota of "+principal+" will be deleted."); err != nil {
			return "", err
		}
		return "/ui/access/quotas?done=deleted", r.Broker.SecurityAdmin.PutQuota(r.ctx, r.Caller, core.Quota{Principal: principal})
	}
	produce, badProduce := r.rate("produce")
	fetch, badFetch := r.rate("fetch")
	connections, badConnections := r.numberOr("connections", 0)
	if err := cmp.Or(badProduce, badFetch, badConnections); err != nil {
		return "", err
	}
	q := core.Quota{
		Principal: strings.TrimSpace(r.Get("principal")), Inherit: r.Get("inherit") == "true",
		ProduceBytesPerSecond: produce, FetchBytesPerSecond: fetch, Connections: int(connections),
	}
	if q.IsEmpty() {
		return "", core.Invalid("quota: set at least one limit")
	}
	return "/ui/access/quotas?done=changed", r.Broker.SecurityAdmin.PutQuota(r.ctx, r.Caller, q)
}

// rate parses bytes per second. Zero means unlimited.
func (r *request) rate(name string) (int64, error) {
	text := strings.TrimSuffix(strings.TrimSpace(r.Get(name)), "/s")
	if text == "" || units.IsUnlimited(text) {
		return 0, nil
	}
	n, err := units.ParseSize(text)
	if err != nil {
		return 0, core.Invalid("%s rate: %v", name, err)
	}
	return n, nil
}
