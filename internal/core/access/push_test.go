package access

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// pushQueue pushes the topic t, and keeps its owner.
type pushQueue struct {
	core.Queues
	owner *core.PushOwner
}

func (*pushQueue) FindQueue(context.Context, core.Caller, string) (topology.Queue, error) {
	return topology.Queue{Topics: []string{"t"}, QueueSettings: topology.QueueSettings{Push: "hook"}}, nil
}

func (q *pushQueue) ChangeQueue(_ context.Context, _ core.Caller, r core.QueueChange) (topology.Queue, bool, error) {
	q.owner = r.PushOwner
	return topology.Queue{}, false, nil
}

func TestResumingAPushNeedsRead(t *testing.T) {
	w := newTestGuard(allow("alter", "group", "q")).Wrap(core.Broker{Queues: &pushQueue{}}, nil).Queues
	for patch, want := range map[string]error{`{"paused":true}`: nil, `{"paused":false}`: topology.ErrForbidden, `{"paused":null}`: topology.ErrForbidden} {
		if _, _, err := w.ChangeQueue(t.Context(), alice, core.QueueChange{Name: "q", Settings: []byte(patch)}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", patch, err, want)
		}
	}
}

func TestPushEndsWithItsOwnersAccess(t *testing.T) {
	origin := core.Origin{Addr: netip.MustParseAddr("192.0.2.1")}
	user := core.Caller{Principal: alice.Principal, Origin: origin}
	origin.Subject = "CN=alice,O=shop"
	certificate := core.Caller{Principal: "Cert:alice", Origin: origin}
	for _, c := range []struct {
		caller          core.Caller
		principal, host string // of the ACLs
	}{
		{user, user.Principal, ""}, {user, user.Principal, "192.0.2.1"}, {user, core.AnyPrincipal, ""},
		{certificate, certificate.Principal, ""}, {certificate, "User:CN=alice,O=shop", ""},
	} {
		acl := func(op core.Operation, resource core.ResourceType, name string) core.ACL {
			return core.ACL{Principal: c.principal, Host: c.host, Operation: op, Resource: resource, Name: name}
		}
		alterQueue := acl("alter", "group", "q")
		readTopic := acl("read", "topic", "t")
		g := newTestGuard(alterQueue, readTopic)
		hasAccount := c.caller.Principal == user.Principal
		g.cfg.IsUser = func(string) bool { return hasAccount }
		q := &pushQueue{}
		change := core.QueueChange{Name: "q", Settings: []byte(`{"push":"hook"}`)}
		if _, _, err := g.Wrap(core.Broker{Queues: q}, nil).Queues.ChangeQueue(t.Context(), c.caller, change); err != nil {
			t.Fatal(err)
		}
		expect := func(stage string, want error, acls ...core.ACL) {
			t.Helper()
			g.policy.Store(&core.Policy{ACLs: acls})
			if err := g.AuthorizePush(&topology.Queue{Name: "q", Creator: core.Superuser}, q.owner, "t"); !errors.Is(err, want) {
				t.Errorf("ACLs for %s %s, %s: the owner got %v, want %v", c.principal, c.host, stage, err, want)
			}
			if err := g.AuthorizePush(&topology.Queue{Name: "q", Creator: c.caller.Principal}, nil, "t"); !errors.Is(err, want) {
				t.Errorf("ACLs for %s %s, %s: the creator got %v, want %v", c.principal, c.host, stage, err, want)
			}
		}
		expect("granted", nil, alterQueue, readTopic)
		expect("only a consumer", nil, acl("read", "group", "q"), readTopic)
		expect("topic revoked", topology.ErrForbidden, alterQueue)
		expect("queue revoked", topology.ErrForbidden, acl("describe", "group", "q"), readTopic)
		if hasAccount {
			hasAccount = false
			expect("user deleted", topology.ErrForbidden, alterQueue, readTopic)
		}
	}
}

func TestCreatorDoesNotPushWithTheACLsOfACertificate(t *testing.T) {
	read := allow("read", "topic", "t")
	read.Principal = "User:CN=alice,O=shop"
	g := newTestGuard(allow("alter", "group", "q"), read)
	g.cfg.IsUser = func(string) bool { return true }
	if err := g.AuthorizePush(&topology.Queue{Name: "q", Creator: alice.Principal}, nil, "t"); !errors.Is(err, topology.ErrForbidden) {
		t.Errorf("got %v", err)
	}
}

func TestStoredWebhookWithoutAnOwnerPushesAsItsCreator(t *testing.T) {
	var q manifest.Queue
	if err := json.Unmarshal([]byte(`{"name":"q","topics":["t"],"push":"hook","creator":"User:alice"}`), &q); err != nil {
		t.Fatal(err)
	}
	alterQueue := allow("alter", "group", "q")
	for want, acls := range map[error][]core.ACL{nil: {alterQueue, allow("read", "topic", "t")}, topology.ErrForbidden: {alterQueue}} {
		g := newTestGuard(acls...)
		g.cfg.IsUser = func(string) bool { return true }
		if err := g.AuthorizePush(&q.Queue, q.PushOwner, "t"); !errors.Is(err, want) {
			t.Errorf("with %d ACLs: got %v, want %v", len(acls), err, want)
		}
	}
}
