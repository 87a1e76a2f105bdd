package access

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
)

var alice = core.Caller{Principal: "User:alice"}

// testGuard is a Guard with a replaceable policy and a recorded audit log.
type testGuard struct {
	*Guard
	policy atomic.Pointer[core.Policy]
	log    bytes.Buffer
}

func newTestGuard(acls ...core.ACL) *testGuard {
	g := &testGuard{}
	g.policy.Store(&core.Policy{ACLs: acls})
	g.Guard = New(Config{
		Policy: func() (*core.Policy, error) { return g.policy.Load(), nil },
		Audit:  zerolog.New(&g.log).Level(zerolog.ErrorLevel), AutoCreate: true,
	})
	return g
}

func (g *testGuard) setQuota(q core.Quota) {
	q.Principal = core.AnyPrincipal
	g.policy.Store(&core.Policy{ACLs: g.policy.Load().ACLs, Quotas: []core.Quota{q}})
}

func allow(op core.Operation, resource core.ResourceType, name string) core.ACL {
	return core.ACL{Principal: alice.Principal, Operation: op, Resource: resource, Name: name}
}

func TestACLMatching(t *testing.T) {
	g := newTestGuard(
		allow("write", "topic", "orders"), allow("create", "topic", "new"), allow("all", "group", "*"),
		core.ACL{Principal: "*", Operation: "read", Resource: "topic", Name: "pub.", Prefix: true},
		core.ACL{Principal: "*", Operation: "read", Resource: "topic", Name: "pub.hr", Prefix: true, Deny: true},
		core.ACL{Principal: "User:ops", Operation: "all", Resource: "topic", Name: "*"},
		core.ACL{Principal: "User:ci", Operation: "create", Resource: "cluster"},
		core.ACL{Principal: "User:ci", Operation: "all", Resource: "topic", Name: "orders", Deny: true},
		core.ACL{Principal: core.Anonymous, Operation: "write", Resource: "topic", Name: "inbox"},
	)
	for _, tc := range []struct {
		principal, topic string
		want             opSet
	}{
		{"User:alice", "orders", canWrite | canDescribe | canDescribeConfigs},
		{"User:alice", "orders2", 0},
		{"User:alice", "*", 0},
		{"Cert:alice", "orders", 0},
		{"User:alice", "new", canCreate},
		{"User:alice", "pub.", canRead | canDescribe | canDescribeConfigs},
		{"User:alice", "pub", 0},
		{"User:alice", "pub.hr.pay", canDescribe | canDescribeConfigs},
		{"User:alice", "inbox", 0},
		{"", "inbox", canWrite | canDescribe | canDescribeConfigs},
		{"", "pub.news", 0},
		{"User:ops", "pub.hr", canAll &^ canRead},
		{"User:ops", "__topics", 0},
		{"User:ci", "any", canCreate},
		{"User:ci", "orders", 0},
		{core.Superuser, "pub.hr", canAll},
		{core.Superuser, "__topics", canAll},
		{core.Superuser, "__accounts", 0},
		{core.Superuser, "__skein.other", 0},
		{core.Superuser, "__debezium-heartbeat.a", canAll},
		{"User:ci", "__debezium-heartbeat.a", canCreate},
		{"User:alice", "__deleted.orders.0123abcd", canWrite | canDescribe | canDescribeConfigs},
		{"User:ops", "__deleted.pub.hr.0123abcd", canAll &^ canRead},
		{"User:ops", "__deleted.pub.hr", canAll},
		{"User:ops", "__deleted.0123abcd", 0},
		{core.Superuser, "__deleted.0123abcd", canAll},
	} {
		gr, err := g.grantsOf(core.Caller{Principal: tc.principal})
		if got := gr.on(core.ResourceTopic, tc.topic); err != nil || got != tc.want {
			t.Errorf("%q on %q: got %06b, %v; want %06b", tc.principal, tc.topic, got, err, tc.want)
		}
	}
	if g.Permits(alice, "unknown", "group", "g") {
		t.Error("an unknown operation is permitted")
	}
}

func TestHostAndSubjectACLs(t *testing.T) {
	g := newTestGuard(
		core.ACL{Principal: "Cert:app", Operation: "read", Resource: "topic", Name: "t", Host: "10.0.0.0/8"},
		core.ACL{Principal: "User:CN=app,O=a", Operation: "write", Resource: "topic", Name: "t"},
		core.ACL{Principal: "*", Operation: "all", Resource: "topic", Name: "*", Host: "10.0.0.13", Deny: true},
	)
	for _, tc := range []struct {
		addr, subject string
		want          opSet
	}{
		{"10.0.0.1", "CN=app,O=a", canRead | canWrite},
		{"10.0.0.1", "CN=app,O=b", canRead},
		{"11.0.0.1", "CN=app,O=a", canWrite},
		{"10.0.0.13", "CN=app,O=a", 0},
		{"unknown", "CN=app,O=a", 0},
	} {
		addr, _ := netip.ParseAddr(tc.addr)
		gr, _ := g.grantsOf(core.Caller{Principal: "Cert:app", Origin: core.Origin{Addr: addr, Subject: tc.subject}})
		if got := gr.on(core.ResourceTopic, "t") & (canRead | canWrite); got != tc.want {
			t.Errorf("%+v: got %b", tc, got)
		}
	}
}

func TestOnlyKafkasDescribeListsAccounts(t *testing.T) {
	asKafka := func(a core.ACL) core.ACL { a.ExcludeConfigs = true; return a }
	denied := func(a core.ACL) core.ACL { a.Deny = true; return a }
	for want, cases := range map[opSet][][]core.ACL{
		0: {
			{allow("describe", "cluster", "")},
			{allow("all", "cluster", ""), denied(allow("alter", "cluster", ""))},
		},
		canListAccounts:                 {{asKafka(allow("describe", "cluster", ""))}},
		canListQuotas:                   {{allow("describe-configs", "cluster", "")}, {allow("alter-configs", "cluster", "")}},
		canListAccounts | canListQuotas: {{allow("alter", "cluster", ""), denied(allow("describe", "cluster", ""))}},
	} {
		for _, acls := range cases {
			gr, _ := newTestGuard(acls...).grantsOf(alice)
			if got := gr.on(core.ResourceCluster, "") & (canListAccounts | canListQuotas); got != want {
				t.Errorf("%+v: got %b, want %b", acls, got, want)
			}
		}
	}
}

func TestQuotaInheritsOnlyIfMarked(t *testing.T) {
	x := newIndex(&core.Policy{Quotas: []core.Quota{
		{Principal: "*", ProduceBytesPerSecond: 1, FetchBytesPerSecond: 2},
		{Principal: "User:own", ProduceBytesPerSecond: 3},
		{Principal: "User:CN=app", ProduceBytesPerSecond: 4, Inherit: true},
	}})
	if q := x.grantsOf("User:own", core.Origin{}).quota; q.ProduceBytesPerSecond != 3 || q.FetchBytesPerSecond != 0 {
		t.Errorf("got %+v", q)
	}
	if q := x.grantsOf("Cert:app", core.Origin{Subject: "CN=app"}).quota; q.ProduceBytesPerSecond != 4 || q.FetchBytesPerSecond != 2 {
		t.Errorf("got %+v", q)
	}
}

func TestStoredACLsCoverConfigs(t *testing.T) {
	for stored, covers := range map[string]bool{
		`{"resource":"topic","operation":"alter"}`:                       true,
		`{"resource":"topic","operation":"alter","excludeConfigs":true}`: false,
		`{"resource":"group","operation":"alter","excludeConfigs":true}`: true,
	} {
		var acl core.ACL
		if err := json.Unmarshal([]byte(stored), &acl); err != nil {
			t.Fatal(err)
		}
		allows := effectOf(acl).allow.has(core.OpAlterConfigs)
		acl.Deny = true
		denies := effectOf(acl).deny.has(core.OpAlterConfigs)
		if allows != covers || denies != covers {
			t.Errorf("%s allows altering configs: %t, and as a deny denies it: %t; want %t", stored, allows, denies, covers)
		}
	}
}
