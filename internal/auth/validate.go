package auth

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	maxDocumentBytes = 2 << 20
	maxPasswordBytes = 1024
	maxNameBytes     = 512 // certificate names, JWT subjects, group names and token descriptions
	maxUserNameBytes = 255
	maxJWTBytes      = 16 << 10
	maxTokensPerUser = 100
	defaultTokenTTL  = 30 * 24 * time.Hour
	maxTokenTTL      = 3650 * 24 * time.Hour
)

// Principal types.
const (
	userPrefix = "User:"
	certPrefix = "Cert:"
)

// operations lists what can be granted on each resource type.
var operations = map[core.ResourceType][]core.Operation{
	core.ResourceTopic:           {core.OpAll, core.OpRead, core.OpWrite, core.OpCreate, core.OpDelete, core.OpAlter, core.OpDescribe, core.OpAlterConfigs, core.OpDescribeConfigs},
	core.ResourceGroup:           {core.OpAll, core.OpRead, core.OpDelete, core.OpAlter, core.OpDescribe, core.OpAlterConfigs, core.OpDescribeConfigs},
	core.ResourceTransactionalID: {core.OpAll, core.OpWrite, core.OpDescribe},
	core.ResourceSubject:         {core.OpAll, core.OpRead, core.OpWrite, core.OpDelete, core.OpAlter, core.OpDescribe},
	core.ResourceSchedule:        {core.OpAll, core.OpWrite},
	core.ResourceCluster:         {core.OpAll, core.OpCreate, core.OpAlter, core.OpDescribe, core.OpAlterConfigs, core.OpDescribeConfigs},
}

// validation says which ACLs are accepted.
type validation int

const (
	strict  validation = iota // only those that have an effect
	lenient                   // also those that Kafka stores, and that nothing checks here
	stored                    // also those that checkLiteral rejects, which must stay removable and restorable
)

var (
	resources      = []core.ResourceType{core.ResourceTopic, core.ResourceGroup, core.ResourceTransactionalID, core.ResourceSubject, core.ResourceSchedule, core.ResourceCluster}
	kafkaResources = slices.Concat(resources, []core.ResourceType{"delegation-token", "user"})
	// Kafka accepts each of its operations on each resource type.
	kafkaOperations = slices.Concat(operations[core.ResourceTopic], []core.Operation{core.OpIdempotentWrite, "cluster-action", "create-tokens", "describe-tokens"})
)

// subjectName matches a distinguished name as certs.Subject formats it. Another spelling would never
// match a certificate.
var subjectName = regexp.MustCompile(`^` + subjectAttribute + `([,+]` + subjectAttribute + `)*$`)

const subjectAttribute = `((CN|L|ST|O|OU|C|STREET|DC|UID)=([^,+\\]|\\.)*|[0-9.]+=#[0-9a-f]+)`

func isSubject(principal string) bool {
	return strings.HasPrefix(principal, userPrefix) && strings.Contains(principal, "=")
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w %s", topology.ErrInvalid, fmt.Sprintf(format, args...))
}

// checkText does not quote the value, which may be a secret.
func checkText(field, value string, minBytes, maxBytes int) error {
	if len(value) < minBytes || len(value) > maxBytes || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
		return invalid("%s: must be %d to %d bytes of UTF-8 without line breaks or other control characters", field, minBytes, maxBytes)
	}
	return nil
}

// checkUserName accepts the names of stored users. A colon would end the name in HTTP Basic and could
// imitate a principal type. With "=", a user could take the ACLs of a certificate's subject.
func checkUserName(name string) error {
	forbidden := func(r rune) bool { return !unicode.IsPrint(r) || r == ':' || r == '=' }
	switch {
	case name == "", len(name) > maxUserNameBytes, !utf8.ValidString(name), strings.ContainsFunc(name, forbidden):
		return invalid("user name: must be 1 to %d bytes of printable UTF-8, without a colon or an equals sign", maxUserNameBytes)
	case name != strings.TrimSpace(name), strings.HasSuffix(name, "*"):
		return invalid("user name: must not start or end with a space, or end with *")
	case strings.Trim(name, "./") == "": // a URL path could not name it
		return invalid("user name: must not consist only of dots and slashes")
	case strings.EqualFold(name, superuserName):
		return invalid("user name %q: reserved for the superuser, whose password is in admin-password-file", name)
	case strings.EqualFold(userPrefix+name, core.Anonymous):
		return invalid("user name %q: reserved for clients without credentials", name)
	}
	return nil
}

// normalizePrincipal returns the canonical spelling. A bare name is a user.
func normalizePrincipal(p string) (string, error) {
	if p == core.AnyPrincipal {
		return p, nil
	}
	kind, name, typed := strings.Cut(p, ":")
	if !typed {
		kind, name = "User", p
	}
	prefix, err := units.ParseEnum(kind+":", userPrefix, certPrefix, core.OIDCPrefix, core.GroupPrefix)
	switch {
	case err != nil, name == "", name != strings.TrimSpace(name):
		return "", invalid("principal %q: must be NAME, User:NAME, Cert:NAME, OIDC:SUBJECT, Group:NAME or *", p)
	case strings.HasSuffix(name, "*"):
		return "", invalid("principal %q: patterns are not supported; * alone matches every authenticated principal", p)
	case prefix != userPrefix:
		return prefix + name, checkText("principal", name, 1, maxNameBytes)
	case isSubject(prefix + name):
		if !subjectName.MatchString(name) {
			return "", invalid("principal %q: a certificate's subject must be written as in RFC 2253, such as User:CN=app,O=example", p)
		}
		return prefix + name, checkText("principal", name, 1, maxNameBytes)
	case strings.EqualFold(prefix+name, core.Anonymous):
		return core.Anonymous, nil
	case name == superuserName:
		return "", invalid("principal %q: ACLs and quotas do not apply to the superuser", p)
	}
	return prefix + name, checkUserName(name)
}

// normalizeQuotaPrincipal is normalizePrincipal for a quota.
func normalizeQuotaPrincipal(p string) (string, error) {
	p, err := normalizePrincipal(p)
	if err == nil && strings.HasPrefix(p, core.GroupPrefix) {
		return "", invalid("principal %q: a group cannot have a quota; set one for a member, or the default for *", p)
	}
	return p, err
}

// checkExists rejects a misspelled user, whose deny or quota would silently have no effect.
func (d *document) checkExists(principal string) error {
	name, required := RequiredUser(principal)
	if _, exists := d.Users[name]; required && !exists {
		return invalid("user %q: does not exist; create it first", name)
	}
	return nil
}

func isConfigOperation(op core.Operation) bool {
	return op == core.OpAlterConfigs || op == core.OpDescribeConfigs
}

func checkLimits(q core.Quota) error {
	if q.ProduceBytesPerSecond < 0 || q.FetchBytesPerSecond < 0 || q.Connections < 0 {
		return invalid("quota: limits must not be negative; 0 means unlimited")
	}
	return nil
}

// indexACL ignores ExcludeConfigs, which Kafka's requests and the commands cannot name.
func indexACL(acls []core.ACL, a core.ACL) int {
	return slices.IndexFunc(acls, func(b core.ACL) bool {
		b.ExcludeConfigs = a.ExcludeConfigs
		return a == b
	})
}

func normalizeACLs(acls []core.ACL, mode validation) (normalized []core.ACL, _ error) {
	if len(acls) == 0 {
		return nil, invalid("acls: the list is empty")
	}
	for i, a := range acls {
		a, err := normalizeACL(a, mode)
		if err != nil && len(acls) > 1 {
			err = fmt.Errorf("acls[%d]: %w", i, err)
		}
		if err != nil {
			return nil, err
		}
		normalized = append(normalized, a)
	}
	return normalized, nil
}

func normalizeACL(a core.ACL, mode validation) (_ core.ACL, err error) {
	if redundant := a.Principal == core.Superuser && !a.Deny; mode == strict || !redundant {
		if a.Principal, err = normalizePrincipal(a.Principal); err != nil {
			return a, err
		}
	}
	if a.Deny && strings.HasPrefix(a.Principal, core.GroupPrefix) {
		return a, invalid("principal %q: a group can only be allowed, because a token may omit it; deny its members instead", a.Principal)
	}
	resource, err := units.ParseEnum(string(a.Resource), kafkaResources...)
	if err != nil || mode == strict && !slices.Contains(resources, resource) {
		return a, invalid("resource %q: must be topic, group, transactional-id, subject, schedule or cluster", a.Resource)
	}
	allowed := operations[resource]
	if mode != strict {
		allowed = kafkaOperations
	}
	op, err := units.ParseEnum(string(a.Operation), allowed...)
	if err != nil {
		return a, invalid("operation %q for a %s: must be one of %v", a.Operation, resource, allowed)
	}
	a.Resource, a.Operation = resource, op
	if resource == core.ResourceGroup || resource == core.ResourceTransactionalID || resource == core.ResourceSubject || op == core.OpAll || op == core.OpCreate || isConfigOperation(op) {
		a.ExcludeConfigs = false // it would make no difference
	}
	if a.Host == "*" {
		a.Host = ""
	}
	if mode != stored {
		if err := checkLiteral(a); err != nil {
			return a, err
		}
	}
	switch {
	case a.Host != "" && !a.Network().IsValid():
		return a, invalid("host %.100q: must be an IP address, a network such as 10.0.0.0/8, or *", a.Host)
	case resource == core.ResourceCluster:
		if a.Prefix || a.Name != "" && a.Name != "*" {
			return a, invalid("cluster ACL: takes no name or prefix")
		}
		a.Name = ""
		return a, nil
	case a.Name == "":
		return a, invalid("%s ACL: needs a name, or * for all", resource)
	case a.Name == "*" && !a.Prefix:
		return a, nil
	case strings.HasSuffix(a.Name, "*"):
		return a, errPattern(a.Name)
	case resource == core.ResourceTopic:
		return a, topology.CheckTopicName(a.Name, true)
	}
	return a, checkText(string(resource)+" name", a.Name, 1, maxNameBytes)
}

// paddedAttribute matches a space around a value in a subject, where certs.Subject would escape it.
var paddedAttribute = regexp.MustCompile(`= |[^\\] [,+]`)

// subjectStart matches the start of a distinguished name, also as OpenSSL prints it. A common name or a URI
// may contain "=" elsewhere.
var subjectStart = regexp.MustCompile(`(?i)^/?(subject|CN|L|ST|O|OU|C|STREET|DC|UID|emailAddress) *=`)

// checkLiteral rejects pasted spaces, a * that was meant as a pattern, and a subject in place of a
// certificate's name. Names are compared exactly, so such an ACL would look right and match nothing.
// The principal must be canonical.
func checkLiteral(a core.ACL) error {
	_, principal, _ := strings.Cut(a.Principal, ":")
	switch {
	case isPadded(a.Name):
		return invalid("name %+q: must not start or end with a space or an invisible character", a.Name)
	case a.Name != "*" && strings.Contains(a.Name, "*"):
		return errPattern(a.Name)
	case isPadded(principal), isSubject(a.Principal) && paddedAttribute.MatchString(principal):
		return invalid("principal %+q: has a stray space or invisible character", a.Principal)
	}
	if strings.HasPrefix(a.Principal, certPrefix) && subjectStart.MatchString(principal) {
		return invalid("principal %q: Cert: takes only the common name, such as Cert:app; "+
			"a whole subject is written as in RFC 2253, such as User:CN=app,O=example", a.Principal)
	}
	if _, isUser := RequiredUser(a.Principal); isUser {
		return nil // a user's name may contain *, so addACLs looks it up
	}
	if isSubject(a.Principal) {
		principal = strings.Replace(principal, "CN=*.", "CN=", 1) // a wildcard certificate
	}
	if strings.Contains(principal, "*") {
		return invalid("principal %q: patterns are not supported; * alone matches every authenticated principal, "+
			"and a wildcard certificate is named by its subject, such as User:CN=*.example.com", a.Principal)
	}
	return nil
}

func isPadded(name string) bool {
	invisible := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	return name != strings.TrimFunc(name, invisible)
}

func errPattern(name string) error {
	return invalid("name %q: patterns are not supported; use * alone for all names, or a prefix ACL without the *", name)
}
