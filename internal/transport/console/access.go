package console

import (
	"cmp"
	"encoding/json"
	"errors"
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

// asAdmin checks the permission for a change before its review.
func asAdmin(submit func(*request) (string, error)) func(*request) (string, error) {
	return func(r *request) (string, error) {
		if err := r.authorize(core.OpAlter, core.ResourceCluster, ""); err != nil {
			return "", err
		}
		return submit(r)
	}
}

func showUsers(r *request) (any, error) {
	return showList(r, r.Broker.SecurityAdmin.ListUsers, func(u core.UserInfo) []string { return []string{u.Name} })
}

func findUser(r *request, name string) (core.UserInfo, error) {
	all, err := r.Broker.SecurityAdmin.ListUsers(r.ctx, r.Caller)
	i := slices.IndexFunc(all, func(u core.UserInfo) bool { return u.Name == name })
	if i < 0 {
		return core.UserInfo{}, cmp.Or(err, fmt.Errorf("user %.255q %w", name, topology.ErrNotFound))
	}
	return all[i], nil
}

// EditedUser returns the identity of the user whose password the page changes.
func (r *request) EditedUser() time.Time {
	u, _ := findUser(r, r.Get("edit")) // sending the form reports the error
	return u.Updated
}

func deleteUser(r *request, name string) (string, error) {
	u, err := findUser(r, name)
	if err == nil {
		err = r.confirm("Delete user", "The user "+name+" will be deleted with its tokens, ACLs and quota. This cannot be undone.", u.Updated)
	}
	if err == nil {
		err = r.Broker.SecurityAdmin.DeleteUser(r.ctx, r.Caller, name)
	}
	return r.finishDeletion(err, "/ui/access/users", "User "+name)
}

func changeUser(r *request) (string, error) {
	if name := r.Get("delete"); name != "" {
		return deleteUser(r, name)
	}
	name := cmp.Or(r.Get("edit"), r.typed("user"))
	if password := r.in.PostForm.Get("password"); password != "" {
		notice := "Password saved."
		if r.Get("edit") == "" {
			notice = "User " + name + " is created."
		}
		return r.finish(putUser(r, name, password), "/ui/access/users", notice)
	}
	if r.Caller.Principal == "User:"+name {
		return "", core.Invalid("password: enter your own, because the change signs you out before a generated one is shown")
	}
	password := r.derive("password")[:26]
	err := putUser(r, name, password)
	if errors.Is(err, topology.ErrConflict) && hasPassword(r, name, password) {
		err = nil // only this form can have generated it
	}
	if err != nil {
		return "", err
	}
	r.Secret = &secret{"The password of " + name, password, r.Caller.Principal}
	return "/ui/access/users", nil
}

// putUser keeps creating and changing apart, so that a typo cannot reset a password or add an account.
func putUser(r *request, name, password string) error {
	u, err := findUser(r, name)
	isNew := r.Get("edit") == ""
	switch {
	case isNew && errors.Is(err, topology.ErrNotFound):
		err = nil
	case isNew && err == nil:
		err = fmt.Errorf("%w: user %q already exists", topology.ErrConflict, name)
	case err == nil:
		err = r.checkShown(u.Updated)
	}
	if err != nil {
		return err
	}
	return r.Broker.SecurityAdmin.PutUser(r.ctx, r.Caller, name, password)
}

// hasPassword reports whether a user was recently given this password.
func hasPassword(r *request, name, password string) bool {
	u, err := findUser(r, name)
	if err != nil || time.Since(u.Updated) >= outcomeLifetime {
		return false
	}
	_, err = r.Guard.Authenticator.Authenticate(r.ctx, core.Credentials{User: name, Password: password, RemoteAddr: r.in.RemoteAddr})
	return err == nil
}

// HadPassword reports whether the page shows a form again whose password it cannot repeat.
func (r *request) HadPassword() bool { return r.in.PostForm.Get("password") != "" }

// encodeACL identifies an ACL in a form.
func encodeACL(a core.ACL) (string, error) {
	b, err := json.Marshal(a)
	return string(b), err
}

// targetOf describes the resources that an ACL applies to.
func targetOf(a core.ACL) string {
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
	return showList(r, r.Broker.SecurityAdmin.ListACLs, func(a core.ACL) []string { return []string{a.Principal, targetOf(a)} })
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
		effect := fmt.Sprintf("The ACL that %s %s the operation %q on %s will be removed.", verb, a.Principal, a.Operation, targetOf(a))
		if err := r.confirm("Remove ACL", effect); err != nil {
			return "", err
		}
		return r.finishDeletion(r.Broker.SecurityAdmin.RemoveACLs(r.ctx, r.Caller, []core.ACL{a}), "", "The ACL")
	}
	effect, err := units.ParseEnum(r.Get("effect"), "allow", "deny")
	if err != nil {
		return "", core.Invalid("effect: %v", err)
	}
	a := core.ACL{
		Principal: r.typed("principal"), Deny: effect == "deny", Operation: core.Operation(r.Get("operation")),
		Resource: core.ResourceType(r.Get("resource")), Name: r.typed("name"), Host: r.typed("host"),
	}
	if a.Name != "*" {
		a.Name, a.Prefix = strings.CutSuffix(a.Name, "*")
	}
	before, err := r.Broker.SecurityAdmin.ListACLs(r.ctx, r.Caller)
	if err == nil {
		err = r.Broker.SecurityAdmin.AddACLs(r.ctx, r.Caller, []core.ACL{a})
	}
	if err != nil {
		return "", err
	}
	stored, _ := r.CanonicalACL(a) // AddACLs has accepted it
	if slices.Contains(before, stored) {
		return r.finishUnchanged("", "The ACL already exists.")
	}
	return r.finish(nil, "", "ACL added.")
}

func showTokens(r *request) (any, error) {
	return showList(r, r.Broker.SecurityAdmin.ListTokens, func(t core.TokenInfo) []string { return []string{t.ID, t.User, t.Description} })
}

func changeTokens(r *request) (string, error) {
	if id := r.Get("delete"); id != "" {
		return revokeToken(r, id)
	}
	ttl, err := units.ParseDuration(r.typed("ttl"))
	if err != nil || ttl <= 0 {
		return "", core.Invalid("lifetime %.40q: must be a positive duration, such as 12h or 30d", r.Get("ttl"))
	}
	// The form determines the token, so a repetition finds it, or imports the same one.
	random := r.derive("token")
	id := strings.ToLower(random[:16])
	token := core.TokenImport{User: strings.TrimPrefix(r.typed("user"), "User:"), Description: r.Get("description"), Expires: time.Now().Add(ttl)}
	token.Secret = "skein_" + id + "_" + random[16:42]
	all, err := r.Broker.SecurityAdmin.ListTokens(r.ctx, r.Caller)
	if err == nil && !slices.ContainsFunc(all, func(t core.TokenInfo) bool { return t.ID == id }) {
		_, err = r.Broker.SecurityAdmin.ImportToken(r.ctx, r.Caller, token)
	}
	if err != nil {
		return "", err
	}
	r.Secret = &secret{"The new token of " + token.User, token.Secret, r.Caller.Principal}
	return "", nil
}

func revokeToken(r *request, id string) (string, error) {
	all, err := r.Broker.SecurityAdmin.ListTokens(r.ctx, r.Caller)
	if err != nil {
		return "", err
	}
	const gone = "The token was already revoked, or has expired."
	i := slices.IndexFunc(all, func(t core.TokenInfo) bool { return t.ID == id })
	if i < 0 {
		return r.finishUnchanged("", gone)
	}
	t := all[i]
	lastUse := "none recorded"
	if !t.LastUsed.IsZero() {
		lastUse = formatTime(t.LastUsed.UnixMilli()) + " UTC"
	}
	effect := fmt.Sprintf("Clients that use the token %s will lose access. This cannot be undone.\n\nUser: %s\nDescription: %s\nLast use: %s",
		id, t.User, cmp.Or(t.Description, "none"), lastUse)
	if err := r.confirm("Revoke token", effect, t.User); err != nil {
		return "", err
	}
	err = r.Broker.SecurityAdmin.RevokeToken(r.ctx, r.Caller, id)
	if errors.Is(err, topology.ErrNotFound) {
		return r.finishUnchanged("", gone)
	}
	return r.finish(err, "", "The token "+id+" of "+t.User+" is revoked.")
}

// quotaRow has the limits as the form takes them. An empty one is not set.
type quotaRow struct {
	Principal, Produce, Fetch, Connections string
	Inherit                                bool
}

func newQuotaRow(q core.Quota) quotaRow {
	row := quotaRow{Principal: q.Principal, Inherit: q.Inherit}
	if q.ProduceBytesPerSecond != 0 {
		row.Produce = units.FormatSize(q.ProduceBytesPerSecond) + "/s"
	}
	if q.FetchBytesPerSecond != 0 {
		row.Fetch = units.FormatSize(q.FetchBytesPerSecond) + "/s"
	}
	if q.Connections != 0 {
		row.Connections = strconv.Itoa(q.Connections)
	}
	return row
}

// Unset says what a limit is that the quota does not set.
func (q quotaRow) Unset() string {
	if q.Inherit {
		return "Default"
	}
	return "Unlimited"
}

func (q quotaRow) String() string {
	unset := strings.ToLower(q.Unset())
	return fmt.Sprintf("produce %s, fetch %s, connections %s", cmp.Or(q.Produce, unset), cmp.Or(q.Fetch, unset), cmp.Or(q.Connections, unset))
}

func showQuotas(r *request) (any, error) {
	all, err := r.Broker.SecurityAdmin.ListQuotas(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	rows := make([]quotaRow, len(all))
	for i, q := range all {
		rows[i] = newQuotaRow(q)
	}
	return searched(r, rows, func(q quotaRow) []string { return []string{q.Principal} }), nil
}

// changeQuota asks before it replaces or deletes limits, which another user may have just set.
func changeQuota(r *request) (string, error) {
	q := core.Quota{Principal: r.Get("delete")}
	action, effect, notice := "Delete quota", "It will be deleted.", "Quota deleted."
	if q.Principal == "" {
		var err error
		if q, err = readQuota(r); err != nil {
			return "", err
		}
		action, effect, notice = "Replace quota", fmt.Sprintf("It will be: %s.", newQuotaRow(q)), "Quota saved."
	}
	principal, err := r.CanonicalPrincipal(q.Principal)
	if err != nil {
		return "", err
	}
	q.Principal = principal
	all, err := r.Broker.SecurityAdmin.ListQuotas(r.ctx, r.Caller)
	if err != nil {
		return "", err
	}

	const next = "/ui/access/quotas"
	i := slices.IndexFunc(all, func(old core.Quota) bool { return old.Principal == principal })
	switch {
	case i < 0 && q.IsEmpty():
		return r.finishUnchanged(next, principal+" has no quota.")
	case i >= 0 && all[i] == q:
		return r.finishUnchanged(next, principal+" already has this quota.")
	case i >= 0:
		if err := r.confirm(action, fmt.Sprintf("The quota of %s is: %s.\n%s", principal, newQuotaRow(all[i]), effect), all[i]); err != nil {
			return "", err
		}
	}
	return r.finish(r.Broker.SecurityAdmin.PutQuota(r.ctx, r.Caller, q), next, notice)
}

func readQuota(r *request) (core.Quota, error) {
	produce, badProduce := r.rate("produce")
	fetch, badFetch := r.rate("fetch")
	connections, badConnections := r.numberOr("connections", 0)
	q := core.Quota{
		Principal: r.typed("principal"), Inherit: r.Get("inherit") == "true",
		ProduceBytesPerSecond: produce, FetchBytesPerSecond: fetch, Connections: int(connections),
	}
	err := cmp.Or(badProduce, badFetch, badConnections)
	if err == nil && q.IsEmpty() {
		err = core.Invalid("quota: set at least one limit")
	}
	return q, err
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
