package access

import (
	"bytes"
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
