package interbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

func someGeneration(version topology.Version) topology.Generation {
	return topology.Generation{
		Range: token.Range{Start: -7, End: 9}, Version: version, Leader: 1, Followers: []topology.Ordinal{2, 0},
		Replicas: []topology.Replica{{Ordinal: 1, Disk: diskOf(1)}}, Run: uuid.New(), Parents: []topology.GenerationID{{Start: -7, Version: version - 1}},
		Tx: uuid.New(), ClusterSize: 3, Status: topology.StatusProposed,
	}
}

// Each step of ownership arrives as it was sent, and so does its answer (O1 to O3, O8, O13).
func TestStepsOfOwnership(t *testing.T) {
	w := newWorld(t, 2)
	b := topology.Ballot{Round: 3, Ordinal: 1, Run: uuid.New()}
	tx := uuid.New()
	d := topology.Decision{
		Closes: []topology.GenerationID{{Start: -7, Version: 1}}, Next: []topology.Generation{someGeneration(2), someGeneration(3)}, Ballot: b, Tx: tx,
		Ends: []topology.LogEnd{{Log: topology.LogID{Topic: uuid.New(), Partition: 3}, Layout: 12, End: 1 << 60}},
	}
	closing := []topology.Generation{someGeneration(1)}
	var req, resp any
	handler := func(_ context.Context, from topology.Ordinal, r any) (any, error) {
		if from != 0 {
			return nil, fmt.Errorf("from %d", from)
		}
		req = r
		return resp, nil
	}
	nodes := w.startAll(setup{before: func(g *gossiper) { g.RegisterGenListener(genFunc(handler)) }})
	ctx := t.Context()
	a := nodes[0]
	for _, to := range []topology.Ordinal{1, 0} { // a broker may ask itself
		for _, tc := range []struct {
			send any
			call func() (any, error)
			want any
		}{
			{topology.Propose{Closing: closing, Next: d.Next, Ballot: b, ExpectedTx: &tx, Size: 3, Epoch: 9, Missing: []byte{1}}, nil,
				topology.Promise{Outcome: topology.OutcomePromised, Ballot: b, Accepted: &d, States: []topology.LogState{{End: 4}}, LeaseMS: 5}},
			{topology.Propose{Closing: closing, Ballot: b}, nil, topology.Promise{Outcome: topology.OutcomeHigher}},
			{topology.Accept{Closing: closing, Decision: d}, nil, topology.Accepted{Outcome: topology.OutcomeAccepted, Ballot: b}},
			{topology.Copy{Closing: closing[0].ID(), Ballot: b, Pieces: []topology.Piece{{From: 3, To: 5, Source: 2}}}, nil, topology.Copied{Outcome: topology.OutcomeCopied, Ballot: b}},
			{topology.Commit{Decision: d}, nil, topology.Committed{Outcome: topology.OutcomeUnknown, Have: 4}},
			{topology.FetchDecisions{Above: d.Closes}, nil, topology.Decisions{Decisions: []topology.Decision{d}, More: true}},
			{topology.Digest{Open: d.Closes}, nil, topology.Digest{Open: []topology.GenerationID{{Start: 1, Version: 2}}}},
			{topology.StepDown{Generation: d.Closes[0], Reason: "goodbye"}, nil, topology.Acknowledged{}},
			{topology.SplitStart{Ordinal: 3, Disk: uuid.New(), Run: uuid.New(), Size: 4, Epoch: 2}, nil, topology.Acknowledged{}},
		} {
			t.Run(fmt.Sprintf("%T to %d", tc.send, to), func(t *testing.T) {
				req, resp = nil, tc.want
				var got any
				var err error
				switch m := tc.send.(type) {
				case topology.Propose:
					got, err = a.SetGenerationAsProposed(ctx, to, m)
				case topology.Accept:
					got, err = a.SetGenerationAsAccepted(ctx, to, m)
				case topology.Copy:
					got, err = a.Copy(ctx, to, m)
				case topology.Commit:
					got, err = a.SetAsCommitted(ctx, to, m)
				case topology.FetchDecisions:
					got, err = a.GetGenerations(ctx, to, m)
				case topology.Digest:
					got, err = a.Digest(ctx, to, m)
				case topology.StepDown:
					got, err = topology.Acknowledged{}, a.StepDown(ctx, to, m)
				case topology.SplitStart:
					got, err = topology.Acknowledged{}, a.RangeSplitStart(ctx, to, m)
				}
				if err != nil || !reflect.DeepEqual(got, tc.want) {
					t.Errorf("answer %+v, %v\nwant   %+v", got, err, tc.want)
				}
				if !reflect.DeepEqual(req, tc.send) {
					t.Errorf("arrived %+v\nsent    %+v", req, tc.send)
				}
			})
		}
	}
}

// The fields of the published messages keep their names.
func TestPublishedFields(t *testing.T) {
	g, tx := someGeneration(2), uuid.New()
	tok := token.Token(5)
	for want, v := range map[string]any{
		"gen gen2 tx":             GenerationProposeMessage{Generation: &g, ExpectedTx: &tx},
		"tx token1 token2 origin": GenerationCommitMessage{Token2: &tok},
	} {
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		var fields map[string]json.RawMessage
		if err := json.Unmarshal(b, &fields); err != nil {
			t.Fatal(err)
		}
		for f := range strings.FieldsSeq(want) {
			if _, ok := fields[f]; !ok {
				t.Errorf("%T has no field %s: %s", v, f, b)
			}
		}
	}
}

// Errors keep their identity and their text from one broker to the other.
func TestErrorsKeepTheirIdentity(t *testing.T) {
	w := newWorld(t, 2)
	var fail error
	nodes := w.startAll(setup{before: func(g *gossiper) {
		g.HandleCall("topics/fail", func(context.Context, topology.Ordinal, []byte) ([]byte, error) { return nil, fail })
	}})
	for _, s := range sentinels {
		fail = fmt.Errorf("write of x: %w", s.err)
		_, err := nodes[0].Call(t.Context(), 1, "topics/fail", nil)
		if !errors.Is(err, s.err) || !strings.Contains(err.Error(), fail.Error()) {
			t.Errorf("%v came as %v", fail, err)
		}
		for _, other := range sentinels {
			if !errors.Is(s.err, other.err) && errors.Is(err, other.err) {
				t.Errorf("%v came as %v", s.err, other.err)
			}
		}
	}
	fail = errors.New("the disk is on fire")
	var remote *RemoteError
	if _, err := nodes[0].Call(t.Context(), 1, "topics/fail", nil); !errors.As(err, &remote) || remote.Peer != 1 || remote.Status != 500 {
		t.Errorf("a fault of the peer: %v", err)
	}
	if _, err := nodes[0].Call(t.Context(), 1, "topics/none", nil); !errors.As(err, &remote) || remote.Status != 501 ||
		!errors.Is(err, topology.ErrConflict) || !strings.Contains(err.Error(), "update all brokers") {
		t.Errorf("a call that is not there: %v", err)
	}
	if _, err := nodes[0].Call(t.Context(), 1, "no spaces", nil); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("a wrong name: %v", err)
	}
	if _, err := nodes[0].SetGenerationAsProposed(t.Context(), 1, topology.Propose{Closing: make([]topology.Generation, 1)}); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("without an owner: %v", err)
	}
}

// O14: every call has a deadline, and the one who answers knows it. What was sent is not known to be undone.
func TestCallsEndWithTheirDeadline(t *testing.T) {
	w := newWorld(t, 2)
	ended := make(chan error, 4)
	nodes := w.startAll(setup{options: Options{CallTimeout: 300 * time.Millisecond}, before: func(g *gossiper) {
		g.HandleCall("hang", func(ctx context.Context, _ topology.Ordinal, _ []byte) ([]byte, error) {
			<-ctx.Done()
			ended <- ctx.Err()
			return nil, ctx.Err()
		})
		g.HandleCall("panic", func(context.Context, topology.Ordinal, []byte) ([]byte, error) { panic("in a handler") })
	}})
	_, err := nodes[0].Call(context.Background(), 1, "hang", nil)
	if !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("after the deadline: %v", err)
	}
	<-ended
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := nodes[0].Call(ctx, 1, "hang", nil); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("with an ended context: %v", err)
	}
	if _, err := nodes[0].Call(t.Context(), 1, "panic", nil); !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("of a handler that panics: %v", err)
	}
	if !nodes[0].IsHostUp(1) {
		t.Error("the peer is down")
	}
	if _, err := nodes[0].Call(t.Context(), 7, "hang", nil); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("to nobody: %v", err)
	}
	if _, err := nodes[0].Call(t.Context(), 1, "hang", make([]byte, maxCall+1)); !errors.Is(err, topology.ErrTooLarge) {
		t.Errorf("too large: %v", err)
	}
}

// A whole request arrives as the client sent it, and the answer goes back as it was given.
func TestForward(t *testing.T) {
	w := newWorld(t, 2)
	seen := make(chan *http.Request, 1)
	nodes := w.startAll(setup{before: func(g *gossiper) {
		g.HandleForward(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(strings.NewReader(string(body)))
			seen <- r
			rw.Header().Set("Skein-Reason", "teapot")
			rw.WriteHeader(http.StatusTeapot)
			_, _ = io.WriteString(rw, "short and ")
			_ = http.NewResponseController(rw).Flush()
			_, _ = io.WriteString(rw, "stout")
		}))
	}})
	r := httptest.NewRequest("PUT", "/v1//topic/a%2Fb/../messages?key=a%20b&x=1", strings.NewReader("body"))
	r.Header.Set("Idempotency-Key", "7")
	r.Header.Set("Connection", "keep-alive")
	r.Header.Set(ForwardedHeader, "99") // a client must not be able to set it
	resp, err := nodes[0].Forward(t.Context(), 1, r)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil || string(body) != "short and stout" || resp.StatusCode != http.StatusTeapot || resp.Header.Get("Skein-Reason") != "teapot" {
		t.Errorf("answer %d %q %v %v", resp.StatusCode, body, resp.Header, err)
	}
	_ = resp.Body.Close()
	got := <-seen
	if got.Method != "PUT" || got.URL.EscapedPath() != r.URL.EscapedPath() || got.URL.RawQuery != r.URL.RawQuery || got.RequestURI != r.RequestURI {
		t.Errorf("request %s %s", got.Method, got.RequestURI)
	}
	if b, _ := io.ReadAll(got.Body); string(b) != "body" || got.ContentLength != 4 {
		t.Errorf("body %q of %d", b, got.ContentLength)
	}
	if got.Header.Get(ForwardedHeader) != "0" || got.Header.Get("Idempotency-Key") != "7" || got.Header.Get("Connection") != "" || got.Header.Get(timeoutHeader) != "" {
		t.Errorf("headers %v", got.Header)
	}
	nodes[1].stop()
	eventually(t, "down", func() bool { return !nodes[0].IsHostUp(1) })
	if _, err := nodes[0].Forward(t.Context(), 1, r); !errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("to a peer that is down: %v", err)
	}
}

// A request whose peer goes while it works has an unknown outcome.
func TestForwardToAPeerThatGoes(t *testing.T) {
	w := newWorld(t, 2)
	working := make(chan struct{})
	nodes := w.startAll(setup{before: func(g *gossiper) {
		g.HandleForward(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			close(working)
			<-r.Context().Done()
		}))
	}})
	go func() {
		<-working
		w.faults.cut(func(c *faultyConn) bool { return c.from == w.hosts[0] })
	}()
	_, err := nodes[0].Forward(t.Context(), 1, httptest.NewRequest("POST", "/v1/x", strings.NewReader("body")))
	if !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("outcome %v", err)
	}
}

func TestCallKeepsADeadlineBeyondTheDefault(t *testing.T) {
	nodes := newWorld(t, 2).startAll(setup{before: func(g *gossiper) {
		g.HandleCall("deadline", func(ctx context.Context, _ topology.Ordinal, _ []byte) ([]byte, error) {
			if deadline, _ := ctx.Deadline(); time.Until(deadline) < time.Minute {
				return nil, fmt.Errorf("the handler has only %v", time.Until(deadline))
			}
			return nil, nil
		})
	}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	if _, err := nodes[0].Call(ctx, 1, "deadline", nil); err != nil {
		t.Error(err)
	}
}
