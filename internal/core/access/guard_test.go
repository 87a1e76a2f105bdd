package access

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The services are nil, so an operation that reaches one panics.
func TestEveryOperationIsDeniedByDefault(t *testing.T) {
	unloaded := newTestGuard()
	unloaded.policy.Store(nil)
	for _, tc := range []struct {
		g      *testGuard
		caller core.Caller
		want   error
	}{
		{newTestGuard(), core.Caller{}, topology.ErrUnauthenticated},
		{newTestGuard(), alice, topology.ErrForbidden},
		{newTestGuard(), core.Caller{Via: new(topology.Ordinal)}, topology.ErrUnauthenticated},
		{unloaded, alice, topology.ErrUnavailable},
	} {
		for field, service := range reflect.ValueOf(tc.g.Wrap(core.Broker{}, nil)).Fields() {
			for m := range field.Type.Methods() {
				filtered := tc.want == topology.ErrForbidden && (m.Name == "ListTopics" || m.Name == "ListGroups" || m.Name == "ListQueues" || field.Name == "Transactions" && m.Name == "List")
				filtered = filtered || m.Name == "FetchBatches"                      // see TestFetchBatchesAuthorizesEachTopic
				filtered = filtered || m.Name == "AppendBatches" && tc.g != unloaded // see append_test.go
				filtered = filtered || m.Name == "SettleOffsets"                     // see queue_leases_test.go
				filtered = filtered || m.Name == "ListSchedules" && tc.want == topology.ErrForbidden
				if m.Name == "AppendWrites" { // it takes at least one write, and returns an error for each
					request := core.WritesRequest{Writes: []*core.AppendRequest{{}}}
					results := service.Interface().(core.Appender).AppendWrites(t.Context(), tc.caller, request)
					if !errors.Is(results[0].Err, tc.want) {
						t.Errorf("AppendWrites as %+v: got %v, want %v", tc.caller, results[0].Err, tc.want)
					}
					continue
				}
				if m.Name == "ListSQSQueues" && tc.want == topology.ErrForbidden {
					continue // see sqs_test.go
				}
				if filtered || m.Name == "Readiness" || m.Name == "MemoryContended" || m.Name == "Touch" || m.Name == "CreateOwnToken" {
					continue
				}
				args := []reflect.Value{reflect.ValueOf(t.Context()), reflect.ValueOf(tc.caller)}
				for _, in := range slices.Collect(m.Type.Ins())[2:] {
					arg := reflect.Zero(in)
					if in.Kind() == reflect.Pointer {
						arg = reflect.New(in.Elem())
					}
					args = append(args, arg)
				}
				if m.Type.IsVariadic() {
					args = args[:len(args)-1]
				}
				out := service.MethodByName(m.Name).Call(args)
				if err, _ := out[len(out)-1].Interface().(error); !errors.Is(err, tc.want) {
					t.Errorf("%s.%s as %+v: got %v, want %v", field.Name, m.Name, tc.caller, err, tc.want)
				}
			}
		}
	}
}

// boundConsumer is a consumer of topic t in group g that counts its heartbeats.
type boundConsumer struct {
	core.Groups
	lookupErr error
	touches   int
}

func (b *boundConsumer) Touch(context.Context, core.Caller) { b.touches++ }

func (b *boundConsumer) Subscription(context.Context, core.Caller, core.Consumer) (string, []string, error) {
	return "g", []string{"t"}, b.lookupErr
}

func TestTouchNeedsPermissionToConsume(t *testing.T) {
	group, topic := allow("read", "group", "g"), allow("read", "topic", "t")
	for name, tc := range map[string]struct {
		g         *testGuard
		lookupErr error
		want      int
	}{
		"permitted":     {newTestGuard(group, topic), nil, 1},
		"topic revoked": {newTestGuard(group), nil, 0},
		"group revoked": {newTestGuard(topic), nil, 0},
		"another owner": {newTestGuard(group, topic), core.ErrNotRegistered, 0},
	} {
		b := &boundConsumer{lookupErr: tc.lookupErr}
		tc.g.Wrap(core.Broker{Groups: b}, b).Groups.Touch(t.Context(), alice)
		if b.touches != tc.want {
			t.Errorf("%s: %d heartbeats, want %d", name, b.touches, tc.want)
		}
	}
}

func TestRevocationCancelsARunningOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := newTestGuard(allow("read", "topic", "t")), time.Now()
		time.AfterFunc(2500*time.Millisecond, func() { g.policy.Store(&core.Policy{}) })
		err := whilePermitted(t.Context(), func() error { return g.authorizeRead(alice, "t") }, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		if took := time.Since(start); !errors.Is(err, topology.ErrForbidden) || took != 3*time.Second {
			t.Errorf("got %v after %v, want a denial after 3s", err, took)
		}
	})
}
