package call

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

type transportFunc func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)

func (f transportFunc) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return f(ctx, to, name, body)
}

// loopback returns the Set of broker 0, whose peers run the same handlers, and the bodies sent so far.
func loopback() (set *Set, bodies *[]string) {
	bodies = new([]string)
	set = NewSet(0, transportFunc(func(ctx context.Context, _ topology.Ordinal, name string, body []byte) ([]byte, error) {
		response, err := set.Calls()[name](ctx, 0, body)
		*bodies = append(*bodies, string(body), string(response))
		return response, err
	}))
	return set, bodies
}

func roundTrip[T any](t *testing.T, v T, body string) {
	t.Helper()
	set, bodies := loopback()
	echo := New(set, "echo", func(_ context.Context, v T) (T, error) { return v, nil })
	for broker := range topology.Ordinal(2) {
		if got, err := echo.At(t.Context(), broker, v); err != nil || !reflect.DeepEqual(got, v) {
			t.Errorf("%T at broker %d: got %v, %v, want %v", v, broker, got, err, v)
		}
	}
	if want := []string{body, body}; !reflect.DeepEqual(*bodies, want) { // the local call sends nothing
		t.Errorf("%T: sent %q, want %q", v, *bodies, want)
	}
}

func TestBodies(t *testing.T) {
	roundTrip(t, None{}, "")
	roundTrip(t, Raw("\x00{"), "\x00{")
	roundTrip(t, struct{}{}, "{}")
	roundTrip(t, []byte("a"), `"YQ=="`)
	roundTrip(t, (*int)(nil), "null")
}

func TestMalformedBodies(t *testing.T) {
	set := NewSet(0, transportFunc(func(context.Context, topology.Ordinal, string, []byte) ([]byte, error) { return []byte("{"), nil }))
	sender := NewFrom(set, "sender", func(_ context.Context, from topology.Ordinal, _ int) (topology.Ordinal, error) { return from, nil })
	if got, err := set.Calls()["sender"](t.Context(), 7, []byte("1")); string(got) != "7" || err != nil {
		t.Errorf("request from broker 7: got %q, %v", got, err)
	}
	if _, err := set.Calls()["sender"](t.Context(), 7, []byte("{")); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("malformed request: got %v, want ErrInvalid", err)
	}
	if _, err := sender.At(t.Context(), 1, 0); !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("malformed response: got %v, want ErrOutcomeUnknown", err)
	}
}

func TestEachIsConcurrentAndOrdered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := Each([]topology.Ordinal{3, 1, 2}, func(broker topology.Ordinal) (int, error) {
			time.Sleep(time.Duration(broker) * time.Second)
			if broker == 1 {
				return 0, topology.ErrBusy
			}
			return 10 * int(broker), nil
		})
		want := []Result[int]{{3, 30, nil}, {1, 0, topology.ErrBusy}, {2, 20, nil}}
		if !reflect.DeepEqual(got, want) || time.Since(began) != 3*time.Second {
			t.Errorf("got %v after %v, want %v after 3s", got, time.Since(began), want)
		}
	})
}

// script runs Retry over attempts that return errs in turn. The last error repeats.
func script(t *testing.T, kind Kind, errs ...error) (attempts int, err error) {
	synctest.Test(t, func(t *testing.T) {
		doubt := false
		err = Retry(t.Context(), kind, 10*retryInterval, func(inDoubt bool) error {
			if inDoubt != doubt {
				t.Errorf("attempt %d after %v: inDoubt is %v", attempts, errs, inDoubt)
			}
			next := errs[min(attempts, len(errs)-1)]
			attempts++
			doubt = doubt || kind != Read && Unknown(next)
			return next
		})
	})
	return attempts, err
}

func TestRetry(t *testing.T) {
	unknown, leaderless, fault := topology.ErrOutcomeUnknown, topology.ErrNotLeader, errors.New("fault")
	notSent := fmt.Errorf("%w: %w", topology.ErrUnavailable, context.DeadlineExceeded)
	for i, c := range []struct {
		kind     Kind
		errs     []error
		attempts int
		want     error
	}{
		{Read, []error{unknown, leaderless, nil}, 3, nil},
		{Read, []error{unknown, topology.ErrUnknownGroup}, 2, topology.ErrUnknownGroup},
		{Read, []error{unknown}, 11, topology.ErrUnavailable},
		{Read, []error{fault}, 1, fault},
		{Idempotent, []error{unknown, leaderless, nil}, 3, nil},
		{Idempotent, []error{leaderless, topology.ErrConflict}, 2, topology.ErrConflict},
		{Idempotent, []error{notSent}, 11, topology.ErrUnavailable},
		{Idempotent, []error{context.DeadlineExceeded, notSent}, 11, unknown},
		{Idempotent, []error{fault}, 1, unknown},
		{AtMostOnce, []error{leaderless, nil}, 2, nil},
		{AtMostOnce, []error{leaderless, unknown, nil}, 2, unknown},
	} {
		attempts, err := script(t, c.kind, c.errs...)
		if attempts != c.attempts || !errors.Is(err, c.want) || errors.Is(err, unknown) != (c.want == unknown) {
			t.Errorf("case %d: got %v after %d attempts, want %v after %d", i, err, attempts, c.want, c.attempts)
		}
	}
}

func TestRetryKeepsAnUnknownOutcome(t *testing.T) {
	for _, errs := range [][]error{transient, rejections} {
		for _, later := range errs {
			if _, err := script(t, Idempotent, topology.ErrOutcomeUnknown, later); !errors.Is(err, topology.ErrOutcomeUnknown) || errors.Is(err, later) {
				t.Errorf("a lost response, then %q: got %v, want only ErrOutcomeUnknown", later, err)
			}
		}
	}
}

// A handler that waits for longer than its caller is still heard, also through a second hop.
func TestHandlerEndsBeforeItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var set *Set
		set = NewSet(0, transportFunc(func(ctx context.Context, _ topology.Ordinal, name string, body []byte) ([]byte, error) {
			response, err := set.Calls()[name](ctx, 0, body)
			if time.Sleep(10 * time.Millisecond); ctx.Err() != nil {
				return nil, topology.ErrOutcomeUnknown
			}
			return response, err
		}))
		patient := New(set, "patient", func(ctx context.Context, _ None) (time.Duration, error) {
			began := time.Now()
			<-ctx.Done()
			return time.Since(began), nil
		})
		relay := New(set, "relay", func(ctx context.Context, _ None) (time.Duration, error) { return patient.At(ctx, 2, None{}) })
		for want, c := range map[time.Duration]Call[None, time.Duration]{
			4500 * time.Millisecond: patient, 4050 * time.Millisecond: relay, 59500 * time.Millisecond: patient.WithTimeout(time.Minute),
		} {
			if got, err := c.At(t.Context(), 1, None{}); got != want || err != nil {
				t.Errorf("%s waited for %v, with error %v; want %v", c.name, got, err, want)
			}
		}
	})
}
