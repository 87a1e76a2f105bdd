package auth

import (
	"crypto"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestKafkaAccountChangesAreAccepted(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	a := c.withAlice(t)
	add := func(acl core.ACL) error { return a.AddKafkaACLs(ctx, root, []core.ACL{acl}) }
	wantErr(t, add(readACL("later", "t")), nil)
	for i, err := range []error{
		add(core.ACL{Principal: "alice", Resource: "topic", Name: "t", Operation: "read", Host: "10.0.0.1"}),
		add(core.ACL{Principal: "alice", Resource: "group", Name: "g", Operation: "write"}),
		add(readACL("User:CN=app", "t")),
		add(readACL("User:svc/host", "t")),
		a.PutUser(ctx, root, "üser", "password"),
		a.PutQuota(ctx, root, core.Quota{Principal: "üser", Connections: 1}),
		a.PutSCRAM(ctx, root, "bob", core.SCRAMCredential{Hash: crypto.SHA512, Iterations: 4096, Salt: []byte("s"), SaltedPassword: make([]byte, 64)}),
		a.DeleteSCRAM(ctx, root, "alice", crypto.SHA256),
		a.PutQuota(ctx, root, core.Quota{Principal: "alice", Connections: 1, Inherit: true}),
		a.ChangeQuota(ctx, root, core.QuotaChange{Principal: "later", FetchBytesPerSecond: new(int64(1))}),
	} {
		if err != nil {
			t.Errorf("change %d: %v", i, err)
		}
	}
	wantPrincipal(t, a, aliceLogin, "User:alice") // by her remaining credential
}

func TestAmbiguousUserNamesAreRejected(t *testing.T) {
	for _, name := range []string{"", "Cert:a", "CN=a", " a", "a ", "*", "a*", "..", "/", "a\nb", "a\u200b", "\xff", "Admin"} {
		if err := checkUserName(name); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%q: got %v", name, err)
		}
	}
}
