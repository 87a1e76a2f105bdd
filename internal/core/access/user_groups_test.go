package access

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func memberOf(groups ...string) core.Caller {
	return core.Caller{Principal: "OIDC:ann", Origin: core.Origin{Addr: netip.MustParseAddr("192.0.2.1"), Groups: core.NewUserGroups(groups...)}}
}

func allowTo(principal string, op core.Operation, resource core.ResourceType, name string) core.ACL {
	return core.ACL{Principal: principal, Operation: op, Resource: resource, Name: name}
}

func TestGroupACLs(t *testing.T) {
	g := newTestGuard(
		allowTo("Group:a", "read", "topic", "of-a"), allowTo("Group:b", "read", "topic", "of-b"),
		allowTo("Group:a", "read", "topic", "denied"),
		core.ACL{Principal: "OIDC:ann", Operation: "read", Resource: "topic", Name: "denied", Deny: true},
		core.ACL{Principal: "Group:a", Operation: "read", Resource: "topic", Name: "here", Host: "192.0.2.0/24"},
		core.ACL{Principal: "Group:a", Operation: "read", Resource: "topic", Name: "elsewhere", Host: "198.51.100.1"},
	)
	expect := func(c core.Caller, want ...string) {
		t.Helper()
		got := slices.DeleteFunc([]string{"of-a", "of-b", "denied", "here", "elsewhere"}, func(topic string) bool {
			return !g.Permits(c, core.OpRead, core.ResourceTopic, topic)
		})
		if !slices.Equal(got, want) {
			t.Errorf("%s in %q may read %q, want %q", c.Principal, c.Origin.Groups.Names(), got, want)
		}
	}
	expect(memberOf())
	expect(memberOf("A", "/a", "Group:a", "*"))
	expect(core.Caller{Principal: "OIDC:a"})
	expect(memberOf("a"), "of-a", "here")
	expect(memberOf("b", "other", "a"), "of-a", "of-b", "here")

	g.policy.Store(&core.Policy{ACLs: []core.ACL{allowTo("Group:other", "read", "topic", "of-b")}})
	expect(memberOf("b", "other", "a"), "of-b")
}

func TestAuditHasTheGroupsThatACLsName(t *testing.T) {
	g := newTestGuard(allowTo("Group:a", "read", "topic", "t"))
	_ = g.Authorize(memberOf("a", "unnamed"), core.OpWrite, core.ResourceTopic, "t")
	if !strings.Contains(g.log.String(), `"principal":"OIDC:ann","groups":["a"]`) {
		t.Errorf("the audit log is %s", &g.log)
	}
}

func TestMembershipCacheIsBounded(t *testing.T) {
	var acls []core.ACL
	for i := range maxMembershipWeight / 16 {
		acls = append(acls, core.ACL{Principal: "Group:a", Operation: "read", Resource: "topic", Name: fmt.Sprint(i), Host: "192.0.2.1"})
	}
	g := newTestGuard(acls...)
	for i := range 40 {
		if !g.Permits(memberOf("a", fmt.Sprint(i)), core.OpRead, core.ResourceTopic, "1") {
			t.Fatalf("member %d is denied", i)
		}
	}
	if n := len(g.index.Load().groups.cache); n > 16 {
		t.Errorf("the cache has %d sets of groups", n)
	}
}

// noSchedules accepts every schedule.
type noSchedules struct{ core.Schedules }

func (noSchedules) DescribeSchedule(context.Context, core.Caller, string) (core.ScheduleStatus, error) {
	return core.ScheduleStatus{}, topology.ErrNotFound
}

func (noSchedules) PutSchedule(context.Context, core.Caller, core.SchedulePut) (core.ScheduleStatus, bool, error) {
	return core.ScheduleStatus{}, true, nil
}

func TestWorkThatOutlivesATokenNeedsOwnACLs(t *testing.T) {
	ofGroup := []core.ACL{allowTo("Group:a", "all", "topic", "*"), allowTo("Group:a", "all", "group", "*")}
	onTopic, onQueue := allowTo("OIDC:ann", "all", "topic", "t"), allowTo("OIDC:ann", "read", "group", "q")
	for name, tc := range map[string]struct {
		own            []core.ACL
		schedule, push error
	}{
		"none":  {nil, topology.ErrForbidden, topology.ErrForbidden},
		"topic": {[]core.ACL{onTopic}, nil, topology.ErrForbidden},
		"queue": {[]core.ACL{onQueue}, topology.ErrForbidden, topology.ErrForbidden},
		"both":  {[]core.ACL{onTopic, onQueue}, nil, nil},
	} {
		g, queue := newTestGuard(slices.Concat(ofGroup, tc.own)...), &pushQueue{}
		b := g.Wrap(core.Broker{Queues: queue, Schedules: noSchedules{}}, nil)
		expect := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) || got != nil && !strings.Contains(got.Error(), "outlives your token") {
				t.Errorf("own ACLs on %s: the %s got %v, want %v", name, what, got, want)
			}
		}
		_, _, err := b.Schedules.PutSchedule(t.Context(), memberOf("a"), core.SchedulePut{Definition: core.ScheduleDefinition{Topic: "t"}})
		expect("schedule", err, tc.schedule)
		_, _, err = b.Queues.ChangeQueue(t.Context(), memberOf("a"), core.QueueChange{Name: "q", Settings: []byte(`{"push":"hook"}`)})
		expect("push", err, tc.push)
		if err == nil {
			expect("delivery", g.AuthorizePush(&topology.Queue{Name: "q"}, queue.owner, "t"), nil)
		}
	}
}

// feedSigner keeps the groups of the latest feed token.
type feedSigner struct {
	core.SecurityAdmin
	core.Fetcher
	groups []string
}

func (*feedSigner) FindTopic(context.Context, core.Caller, string) (topology.Topic, error) {
	return topology.Topic{}, nil
}

func (s *feedSigner) CreateFeedToken(_ context.Context, c core.Caller, _ core.FeedScope, _ time.Duration) (core.FeedToken, error) {
	s.groups = c.Origin.Groups.Names()
	return core.FeedToken{}, nil
}

func TestFeedTokenRevealsOnlyTheGroupsThatMayRead(t *testing.T) {
	g := newTestGuard(allowTo("Group:readers", "read", "topic", "t"), allowTo("Group:payroll", "read", "topic", "salaries"))
	signer := &feedSigner{}
	admin := g.Wrap(core.Broker{SecurityAdmin: signer, Fetcher: signer}, nil).SecurityAdmin
	_, err := admin.CreateFeedToken(t.Context(), memberOf("readers", "payroll", "other"), core.FeedScope{Topic: "t"}, 0)
	if err != nil || !slices.Equal(signer.groups, []string{"readers"}) {
		t.Errorf("the token has the groups %q: %v", signer.groups, err)
	}
}
