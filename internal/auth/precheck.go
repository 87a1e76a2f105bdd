package auth

import (
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// These functions let a client apply the broker's rules to a series of changes before it sends the first.

// CheckUserName returns the error with which PutUser would reject a name.
func CheckUserName(name string) error { return checkUserName(name) }

// CheckPassword returns the error with which PutUser would reject a password. It does not quote it.
func CheckPassword(password string) error {
	return checkText("password", password, 1, maxPasswordBytes)
}

// CanonicalPrincipal returns a principal as ACLs store it.
func CanonicalPrincipal(principal string) (string, error) { return normalizePrincipal(principal) }

// CheckQuotaPrincipal returns the error with which PutQuota would reject a principal.
func CheckQuotaPrincipal(principal string) error {
	_, err := normalizeQuotaPrincipal(principal)
	return err
}

// CanonicalACL returns an ACL as AddACLs would store it.
func CanonicalACL(acl core.ACL) (core.ACL, error) { return normalizeACL(acl, strict) }

// RequiredUser returns the user that must exist before a canonical principal can have ACLs or a quota.
func RequiredUser(principal string) (name string, required bool) {
	name, isUser := strings.CutPrefix(principal, userPrefix)
	isBuiltIn := principal == core.Anonymous || principal == core.Superuser
	return name, isUser && !isBuiltIn && !isSubject(principal)
}
