package auth

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func denyACL(principal string, resource core.ResourceType, name string) core.ACL {
	return core.ACL{Principal: principal, Resource: resource, Name: name, Operation: core.OpAll, Deny: true}
}

func TestACLsThatWouldMatchNothingAreRejected(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	var acls []core.ACL
	for _, resource := range []core.ResourceType{core.ResourceTopic, core.ResourceGroup, core.ResourceTransactionalID, core.ResourceSubject, core.ResourceSchedule} {
		for _, name := range []string{"hr.g ", " hr.g", "hr.g\u00a0", "\ufeffhr.g", "hr.g\u200b", "* ", "*.g", "hr.*.g", "hr.*"} {
			acl := denyACL("alice", resource, name)
			acls = append(acls, acl)
			acl.Prefix = true
			acls = append(acls, acl)
		}
	}
	for _, principal := range []string{
		"alice ", "*lice", "OIDC:*@example.com", "OIDC:ann\u200b", "Cert:*.example.com", "User:CN=*,O=example", "User:CN=app ,O=example", "User:CN= app",
		"Cert:CN=a, O=b", "Cert:CN=a", "Cert:O = b, CN = a", "Cert:/CN=a/O=b",
	} {
		acls = append(acls, denyACL(principal, core.ResourceGroup, "g"))
	}
	for _, acl := range acls {
		for _, err := range []error{a.AddACLs(ctx, root, []core.ACL{acl}), a.AddKafkaACLs(ctx, root, []core.ACL{acl})} {
			if !errors.Is(err, topology.ErrInvalid) {
				t.Errorf("%+v: got %v", acl, err)
			}
		}
	}

	wantErr(t, a.PutUser(ctx, root, "a*b", "password"), nil)
	wantErr(t, a.AddACLs(ctx, root, []core.ACL{
		denyACL("*", core.ResourceGroup, "*"),
		denyACL("Cert:spiffe://example.com/ns=a", core.ResourceGroup, "g"),
		denyACL("a*b", core.ResourceGroup, "night shift"),
		denyACL(`User:CN=*.example.com,O=Acme\, Inc.`, core.ResourceGroup, "g"),
	}), nil)
}

func TestStoredACLsThatMatchNothingCanBeRestoredAndRemoved(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	acls := []core.ACL{denyACL("User:alice", core.ResourceGroup, "hr.g "), denyACL("OIDC:*@example.com", core.ResourceGroup, "*.g")}
	backup, err := a.Export()
	wantErr(t, err, nil)
	wantErr(t, convertJSON(document{ACLs: acls}, &backup), nil)
	wantErr(t, a.Import(ctx, backup), nil)
	wantErr(t, a.RemoveACLs(ctx, root, acls), nil) // fails unless all exist
}
