//go:build integration

package kafka_test

import (
	"cmp"
	"errors"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestSCRAMAdministration(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	admin := kadm.NewClient(newClient(t, b, asUser("admin")))
	upsert := func(cl *kadm.Client, user string, m kadm.ScramMechanism, password string, want error) {
		t.Helper()
		got, err := cl.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: user, Mechanism: m, Iterations: 4096, Password: password}})
		if !errors.Is(cmp.Or(err, got[user].Err), want) {
			t.Fatalf("got %+v, %v; want %v", got, err, want)
		}
	}
	remove := func(m kadm.ScramMechanism, want error) {
		t.Helper()
		if got, err := admin.AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: "app", Mechanism: m}}, nil); err != nil || got["app"].Err != want {
			t.Fatalf("got %+v, %v; want %v", got, err, want)
		}
	}
	wantLogins := func(password string, want ...string) {
		t.Helper()
		auth := scram.Auth{User: "app", Pass: password}
		for _, m := range []sasl.Mechanism{plain.Auth{User: "app", Pass: password}.AsMechanism(), auth.AsSha256Mechanism(), auth.AsSha512Mechanism()} {
			err := newClient(t, b, kgo.SASL(m)).Ping(ctx)
			if ok := slices.Contains(want, m.Name()); ok && err != nil || !ok && !errors.Is(err, kerr.SaslAuthenticationFailed) {
				t.Errorf("%s with %q: got %v, want success %t", m.Name(), password, err, ok)
			}
		}
	}
	acl := core.ACL{Principal: "User:app", Resource: "cluster", Operation: "alter-configs"}
	_, token, err := b.Core.SecurityAdmin.CreateToken(ctx, superuser, "app", "", 0)
	if err := errors.Join(err, b.Core.SecurityAdmin.AddACLs(ctx, superuser, []core.ACL{acl})); err != nil {
		t.Fatal(err)
	}

	upsert(kadm.NewClient(newClient(t, b, asUser("app"))), "app", kadm.ScramSha256, "own", kerr.ClusterAuthorizationFailed)
	upsert(admin, "admin", kadm.ScramSha256, "taken", kerr.UnacceptableCredential)
	upsert(admin, "CN=app", kadm.ScramSha256, "taken", kerr.UnacceptableCredential)

	upsert(admin, "app", kadm.ScramSha512, "one", nil)
	wantLogins(testPassword)
	wantLogins("one", "PLAIN", "SCRAM-SHA-512")
	upsert(admin, "app", kadm.ScramSha256, "two", nil)
	wantLogins("one", "SCRAM-SHA-512")
	wantLogins("two", "PLAIN", "SCRAM-SHA-256")
	remove(kadm.ScramSha256, nil)
	remove(kadm.ScramSha256, kerr.ResourceNotFound)
	wantLogins("two")
	want := []kadm.CredInfo{{Mechanism: kadm.ScramSha512, Iterations: 4096}}
	if got, err := admin.DescribeUserSCRAMs(ctx); err != nil || !slices.Equal(got["app"].CredInfos, want) {
		t.Errorf("got %+v, %v", got, err)
	}

	remove(kadm.ScramSha512, nil)
	wantLogins("one")
	if resp := dialRaw(t, b).authenticate("OAUTHBEARER", "n,,\x01auth=Bearer "+token+"\x01\x01"); len(resp.SASLAuthBytes) == 0 {
		t.Errorf("the token outlived its user: %+v", resp)
	}
	if got, err := b.Core.SecurityAdmin.ListACLs(ctx, superuser); err != nil || !slices.Equal(got, []core.ACL{acl}) {
		t.Errorf("got ACLs %+v, %v", got, err)
	}
}

func TestQuotaAdministration(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	accounts, app := b.Core.SecurityAdmin, kadm.NewClient(newClient(t, b, asUser("app")))
	alter := func(kind string, name *string, op kadm.AlterClientQuotaOp, want error) {
		t.Helper()
		entry := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: kind, Name: name}}, Ops: []kadm.AlterClientQuotaOp{op}}
		if got, err := app.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{entry}); err != nil || got[0].Err != want {
			t.Fatalf("got %+v, %v; want %v", got, err, want)
		}
	}
	produce := kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Value: 1000}
	alter("user", new("app"), produce, kerr.ClusterAuthorizationFailed)
	err := errors.Join(
		accounts.AddACLs(ctx, superuser, []core.ACL{{Principal: "app", Resource: "cluster", Operation: "alter-configs"}}),
		accounts.PutQuota(ctx, superuser, core.Quota{Principal: "app", FetchBytesPerSecond: 5, Connections: 50}),
	)
	if err != nil {
		t.Fatal(err)
	}
	alter("client-id", new("x"), produce, kerr.InvalidRequest)
	alter("user", new("admin"), produce, kerr.InvalidRequest)
	alter("user", new("app"), kadm.AlterClientQuotaOp{Key: "request_percentage", Value: 10}, kerr.InvalidRequest)
	for _, name := range []*string{nil, new("app"), new("later"), new("OIDC:a:b")} {
		alter("user", name, produce, nil)
	}
	alter("user", new("app"), kadm.AlterClientQuotaOp{Key: "consumer_byte_rate", Remove: true}, nil)
	want := []core.Quota{
		{Principal: "*", ProduceBytesPerSecond: 1000},
		{Principal: "OIDC:a:b", ProduceBytesPerSecond: 1000, Inherit: true},
		{Principal: "User:app", ProduceBytesPerSecond: 1000, Connections: 50},
		{Principal: "User:later", ProduceBytesPerSecond: 1000, Inherit: true},
	}
	if got, err := accounts.ListQuotas(ctx, superuser); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := app.DescribeClientQuotas(ctx, false, nil); err != nil || len(got) != len(want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestACLForAHostAndALaterUser(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	admin := kadm.NewClient(newClient(t, b, asUser("admin")))
	for user, tc := range map[string]struct {
		host string
		want int16
	}{"near": {"127.0.0.0/8", 0}, "far": {"192.0.2.1", kerr.ClusterAuthorizationFailed.Code}} {
		acl := kadm.NewACLs().Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:" + user).AllowHosts(tc.host).Operations(kadm.OpWrite)
		if got, err := admin.CreateACLs(ctx, acl); err != nil || got[0].Err != nil {
			t.Fatalf("got %+v, %v", got, err)
		}
		if err := b.Core.SecurityAdmin.PutUser(ctx, superuser, user, testPassword); err != nil {
			t.Fatal(err)
		}
		// A producer ID needs write on some topic.
		if got := request[*kmsg.InitProducerIDResponse](t, newClient(t, b, asUser(user)), kmsg.NewPtrInitProducerIDRequest()); got.ErrorCode != tc.want {
			t.Errorf("%s: got code %d, want %d", user, got.ErrorCode, tc.want)
		}
	}
}
