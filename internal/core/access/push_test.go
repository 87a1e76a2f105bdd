package access

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/skeinmq/skein/internal/core"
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
	caller := alice
	caller.Origin = core.Origin{Addr: netip.MustParseAddr("192.0.2.1"), Subject: "CN=alice,O=shop"}
	read := allow("read", "topic", "t")
	byHost, bySubject, forAll := read, read, read
	byHost.Host = "192.0.2.1"
	bySubject.Principal = "User:CN=alice,O=shop"
	forAll.Principal = core.AnyPrincipal
	for _, acl := range []core.ACL{read, byHost, bySubject, forAll} {
		g := newTestGuard(allow("alter", "group", "q"), acl)
		hasAccount := true
		g.cfg.IsUser = func(string) bool { return hasAccount }
		q := &pushQueue{}
		change := core.QueueChange{Name: "q", Settings: []byte(`{"push":"hook"}`)}
		if _, _, err := g.Wrap(core.Broker{Queues: q}, nil).Queues.ChangeQueue(t.Context(), caller, change); err != nil {
			t.Fatal(err)
		}
		expect := func(stage, creator string, owner *core.PushOwner, want error) {
			if err := g.AuthorizePush(&topology.Queue{Creator: creator}, owner, "t"); !errors.Is(err, want) {
				t.Errorf("%+v, %s: got %v, want %v", acl, stage, err, want)
			}
		}
		expect("granted", "User:bob", q.owner, nil)
		expect("granted to the creator", alice.Principal, nil, nil)
		hasAccount = false
		expect("user deleted", core.Superuser, q.owner, topology.ErrForbidden)
		hasAccount = true
		g.policy.Store(&core.Policy{})
		expect("revoked", core.Superuser, q.owner, topology.ErrForbidden)
		expect("revoked from the creator", alice.Principal, nil, topology.ErrForbidden)
	}
}
