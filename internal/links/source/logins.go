package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
)

// Logins tells whether the clients of a link's topics could log in at its target. A link copies no
// credentials. Users and tokens are compared by name and ID, because no cluster reveals a secret.
type Logins struct {
	// Tokens are the API tokens and SQS keys of those clients at the source.
	Tokens []core.TokenInfo `json:"tokens"`
	// LockedOut is complete only if Unknown is empty.
	LockedOut []Lockout `json:"lockedOut"`
	// Unknown names what could not be compared, and why.
	Unknown []string `json:"unknown"`
}

// Lockout is a reason why the target would reject a principal.
type Lockout struct {
	Principal string `json:"principal"`
	Token     string `json:"token,omitempty"` // its ID
	Reason    string `json:"reason"`
}

// Accounts is what a Skein cluster lists of its accounts.
type Accounts struct {
	clusterID string
	users     []string
	tokens    []core.TokenInfo
	acls      []core.ACL
	hasACLs   bool // they could be listed
	isOpen    bool // authentication is off
	isKafka   bool

	isRemoved func(core.ACL) bool // set for a target
}

// ReadAccounts returns the accounts of a link's target, and needs alter on the cluster. isRemoved reports
// whether the target has removed an ACL, so that a link does not copy it.
func ReadAccounts(ctx context.Context, client *apiclient.Client, isRemoved func(core.ACL) bool) (*Accounts, error) {
	a, err := readUsersAndACLs(ctx, client)
	if err != nil {
		return nil, err
	}
	a.isRemoved = isRemoved
	a.tokens, _, err = client.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// readUsersAndACLs needs only the permission with which a link copies ACLs.
func readUsersAndACLs(ctx context.Context, client *apiclient.Client) (*Accounts, error) {
	users, _, err := client.Users(ctx)
	if err != nil {
		return nil, err
	}
	a := &Accounts{clusterID: client.ClusterID(), hasACLs: true}
	for _, u := range users {
		a.users = append(a.users, u.Name)
	}
	a.acls, _, err = client.ACLs(ctx)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// CheckLogins compares the source's accounts with those of the target. If target is nil, noTarget says why.
func (s *Source) CheckLogins(ctx context.Context, c *Check, target *Accounts, noTarget error) *Logins {
	l := &Logins{Tokens: []core.TokenInfo{}, LockedOut: []Lockout{}, Unknown: []string{}}
	from, err := s.readAccounts(ctx, c)
	if err != nil {
		l.Unknown = append(l.Unknown, fmt.Sprintf("the source's tokens and SQS keys: %v", err))
	}
	if from.isKafka && len(from.users) == 0 {
		l.Unknown = append(l.Unknown, "the source's clients: it shows no users, so they are anonymous or log in by other means")
	}
	for _, t := range from.tokens {
		if t.IsManaged() && s.isClient(from, c, "User:"+t.User) {
			l.Tokens = append(l.Tokens, t)
		}
	}

	switch {
	case target == nil:
		l.Unknown = append(l.Unknown, fmt.Sprintf("the standby's accounts: %v", noTarget))
	case target.clusterID == from.clusterID:
		l.Unknown = append(l.Unknown, "the standby's accounts: --broker or the context names the source itself")
	default:
		l.compare(s.clients(from, c), target, c)
	}
	return l
}

// readAccounts returns what it could read, also with an error. That is at least the users that the Kafka
// protocol has shown.
func (s *Source) readAccounts(ctx context.Context, c *Check) (*Accounts, error) {
	fallback := &Accounts{users: c.Users}
	switch {
	case s.http == nil && c.isSkein:
		return fallback, errors.New("set http-servers in the link")
	case s.http == nil:
		fallback.isKafka = true
		return fallback, nil
	}
	client, err := s.connectHTTP(ctx)
	if err != nil {
		return fallback, err
	}
	defer client.Close()
	fallback.clusterID = client.ClusterID()
	accounts, err := readUsersAndACLs(ctx, client)
	switch {
	case apiclient.StatusOf(err) == http.StatusConflict:
		fallback.isOpen = true
		return fallback, nil
	case err != nil:
		return fallback, err
	}
	accounts.tokens, _, err = client.Tokens(ctx)
	return accounts, err
}

// clients returns the principals that would move to the target, and whether each may use a selected topic
// at the source by an ACL of its own.
func (s *Source) clients(from *Accounts, c *Check) map[string]bool {
	clients := map[string]bool{}
	if from.isOpen {
		clients[core.Anonymous] = true
	}
	for _, name := range from.users {
		principal := "User:" + name
		if s.isClient(from, c, principal) {
			clients[principal] = false
		}
	}
	for _, acl := range from.acls {
		if c.allowsTopic(acl) && !s.isOwnPrincipal(acl.Principal) {
			clients[acl.Principal] = true
		}
	}
	return clients
}

// isClient leaves out the users without rights, and those of topics that the link does not select.
func (s *Source) isClient(from *Accounts, c *Check, principal string) bool {
	if s.isOwnPrincipal(principal) {
		return false
	}
	if !from.hasACLs || principal == core.Superuser {
		return true
	}
	var onTopics, onOthers bool
	for _, acl := range from.acls {
		applies := acl.Principal == principal || acl.Principal == core.AnyPrincipal
		switch {
		case !applies, acl.Deny:
		case c.allowsTopic(acl):
			return true
		case acl.Resource == core.ResourceTopic:
			onTopics = true
		default:
			onOthers = true
		}
	}
	return onOthers && !onTopics // such as an operator or an autoscaler
}

// isOwnPrincipal reports whether a principal is the link's, which the target does not need.
func (s *Source) isOwnPrincipal(principal string) bool {
	if principal == core.Superuser || s.http == nil || s.http.sasl == nil {
		return false
	}
	return principal == "User:"+s.http.sasl.Username
}

// allowsTopic reports whether an ACL grants anything on a topic that the link selects.
func (c *Check) allowsTopic(acl core.ACL) bool {
	if acl.Deny || acl.Resource != core.ResourceTopic {
		return false
	}
	return slices.ContainsFunc(c.Topics, func(t CheckedTopic) bool {
		if acl.Prefix {
			return strings.HasPrefix(t.Name, acl.Name)
		}
		return acl.Name == "*" || acl.Name == t.Name
	})
}

// compare fills in LockedOut. clients is a result of Source.clients.
func (l *Logins) compare(clients map[string]bool, target *Accounts, c *Check) {
	granted := map[string]bool{}
	for _, acl := range slices.Concat(target.acls, c.copiedACLs) {
		if c.allowsTopic(acl) {
			granted[acl.Principal] = true
		}
	}
	for _, principal := range slices.Sorted(maps.Keys(clients)) {
		name, needsUser := storedUser(principal)
		if needsUser && !slices.Contains(target.users, name) {
			l.LockedOut = append(l.LockedOut, Lockout{Principal: principal, Reason: "the user does not exist there"})
		}
		isGrantedToAll := granted[core.AnyPrincipal] && principal != core.Anonymous
		isGranted := granted[principal] || isGrantedToAll
		if clients[principal] && !isGranted {
			l.LockedOut = append(l.LockedOut, Lockout{Principal: principal, Reason: "it has no ACL for a topic there, and the link would copy none"})
		}
	}
	for _, acl := range c.copiedACLs {
		_, isClient := clients[acl.Principal]
		concernsClient := isClient || acl.Principal == core.AnyPrincipal
		if concernsClient && target.isRemoved(acl) {
			reason := fmt.Sprintf(`its ACL to %s %s %q was removed there, so the link does not copy it; "broker acls add" restores it`,
				acl.Operation, acl.Resource, acl.Name)
			l.LockedOut = append(l.LockedOut, Lockout{Principal: acl.Principal, Reason: reason})
		}
	}
	for _, t := range l.Tokens {
		if reason := target.rejects(t); reason != "" {
			l.LockedOut = append(l.LockedOut, Lockout{Principal: "User:" + t.User, Token: t.ID, Reason: reason})
		}
	}
	slices.SortStableFunc(l.LockedOut, func(a, b Lockout) int { return strings.Compare(a.Principal, b.Principal) })
}

// storedUser returns the user that a principal needs. Certificates and JWTs need none.
func storedUser(principal string) (name string, ok bool) {
	name, isUser := strings.CutPrefix(principal, "User:")
	isBuiltIn := principal == core.Anonymous || principal == core.Superuser
	isSubject := strings.Contains(name, "=")
	return name, isUser && !isBuiltIn && !isSubject
}

// rejects returns why a token of the source does not work here for all its life, or "".
func (a *Accounts) rejects(t core.TokenInfo) string {
	name := TokenName(t)
	i := slices.IndexFunc(a.tokens, func(own core.TokenInfo) bool { return own.ID == t.ID && own.SQS == t.SQS })
	switch {
	case i < 0:
		return name + " does not exist there, or has expired"
	case a.tokens[i].User != t.User:
		return fmt.Sprintf("%s belongs to user %q there", name, a.tokens[i].User)
	case a.tokens[i].Expires.Before(t.Expires.Truncate(time.Second)):
		return fmt.Sprintf("%s expires earlier there, at %s", name, a.tokens[i].Expires.UTC().Format(time.RFC3339))
	}
	return ""
}

// TokenName returns the kind and the ID of a token.
func TokenName(t core.TokenInfo) string {
	if t.SQS {
		return "SQS key " + t.ID
	}
	return "token " + t.ID
}
