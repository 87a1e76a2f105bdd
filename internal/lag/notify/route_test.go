package notify

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// notes is a Sender that remembers what it was given.
type notes []string

func (n *notes) Send(_ context.Context, m *Message, over bool) error {
	*n = append(*n, fmt.Sprintf("%s %s %v", m.Group.Group, m.Group.Status, over))
	return nil
}

func TestWhenMessagesAreDue(t *testing.T) {
	status := []lag.Status{lag.OK, lag.Warn, lag.Warn, lag.Err, lag.Err, lag.OK, lag.OK, lag.Err, lag.NotFound, lag.Err}
	for name, test := range map[string]struct {
		route Route
		want  []string
	}{
		"once":            {Route{Once: true, Close: true}, []string{"g WARN false", "g OK true", "g ERR false", "g ERR false"}},
		"again":           {Route{Again: 90 * time.Second}, []string{"g WARN false", "g ERR false", "g ERR false", "g ERR false"}},
		"errors only":     {Route{Once: true, Close: true, Threshold: lag.Err}, []string{"g ERR false", "g OK true", "g ERR false", "g ERR false"}},
		"with each look":  {Route{Again: time.Minute}, []string{"g WARN false", "g WARN false", "g ERR false", "g ERR false", "g ERR false", "g ERR false"}},
		"also what is OK": {Route{Threshold: lag.OK, Again: 4 * time.Minute}, []string{"g OK false", "g ERR false", "g ERR false"}},
		"others":          {Route{Deny: regexp.MustCompile("g")}, nil},
		"far behind":      {Route{LeastLag: 100}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got notes
				test.route.Sender = &got
				ctx, cancel := context.WithCancel(t.Context())
				round := -1
				r := newRouter(Config{Routes: []*Route{&test.route}, Look: func() []lag.GroupStatus {
					if round++; status[round] == lag.NotFound {
						return nil
					}
					return []lag.GroupStatus{{Cluster: "c", Group: "g", Status: status[round], Lag: 9}}
				}})
				done := make(chan error, 1)
				go func() { done <- r.Run(ctx) }()
				time.Sleep(time.Duration(len(status))*time.Minute + time.Second)
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
				if !slices.Equal(got, test.want) {
					t.Errorf("%q, want %q", got, test.want)
				}
			})
		})
	}
}

// TestNothingIsToldTwice: whoever comes next knows what was told, and what was not is told as soon as it can be.
func TestNothingIsToldTwice(t *testing.T) {
	lease := &Alone{File: filepath.Join(t.TempDir(), "incidents")}
	groups := []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.Warn}, {Cluster: "c", Group: "h", Status: lag.Err}}
	var got notes
	var down failing
	tenure := func(looks int, change func()) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			got, down.notes = nil, nil
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(looks)*time.Minute+time.Second)
			defer cancel()
			r := newRouter(Config{Lease: lease, Look: func() []lag.GroupStatus { change(); return groups }, Routes: []*Route{
				{Name: "a", Once: true, Close: true, Sender: &got}, {Name: "b", Once: true, Close: true, Allow: regexp.MustCompile("h"), Sender: &down},
			}})
			if err := r.Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	expect := func(a, b []string) {
		t.Helper()
		if !slices.Equal(got, a) || !slices.Equal(down.notes, b) {
			t.Errorf("%q and %q, want %q and %q", got, down.notes, a, b)
		}
	}
	down.err = errors.New("out of order")
	tenure(3, func() {})
	expect([]string{"g WARN false", "h ERR false"}, nil)
	tenure(3, func() {})
	expect(nil, nil)
	tenure(3, func() { down.err = nil })
	expect(nil, []string{"h ERR false"})
	looks := 0
	tenure(5, func() {
		groups[1].Status = lag.OK
		down.err = errors.New("out of order")
		if looks++; looks > 2 {
			down.err = nil
		}
	})
	expect([]string{"h OK true"}, []string{"h OK true"})
	tenure(3, func() { groups[1].Status = lag.Err })
	expect([]string{"h ERR false"}, []string{"h ERR false"})

	if err := os.WriteFile(lease.File, []byte("rubbish"), 0o600); err != nil {
		t.Fatal(err)
	}
	tenure(2, func() {})
	expect([]string{"g WARN false", "h ERR false"}, []string{"h ERR false"})
}

// Incidents wait while not all is known of their cluster: what groups seem to be then is neither news nor the end of them.
func TestIncidentsOutliveAClusterThatIsReadAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lease := &Alone{}
		var got notes
		for _, part := range []struct {
			unread []string
			look   []lag.GroupStatus
		}{
			{nil, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.Warn}}},
			{[]string{"c"}, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.OK}, {Cluster: "c", Group: "h", Status: lag.Err}}},
			{[]string{"c"}, nil},
			{nil, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.OK, Partitions: []lag.PartitionStatus{{Unknown: true}}}}},
			{nil, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.NotFound, Incomplete: true}}},
			{nil, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.Warn}}},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute+time.Second)
			r := newRouter(Config{
				Lease: lease, Routes: []*Route{{Name: "a", Once: true, Close: true, Sender: &got}},
				Unread: func() []string { return part.unread }, Look: func() []lag.GroupStatus { return part.look },
			})
			if err := r.Run(ctx); err != nil {
				t.Error(err)
			}
			cancel()
		}
		if want := []string{"g WARN false"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestAPartialViewOpensIncidentsButClosesNone(t *testing.T) {
	var got notes
	var groups []lag.GroupStatus
	var partial []string
	r := newRouter(Config{
		Routes:  []*Route{{Name: "a", Once: true, Close: true, Sender: &got}},
		Look:    func() []lag.GroupStatus { return groups },
		Partial: func() []string { return partial },
	})
	for _, step := range []struct {
		name      string
		isPartial bool
		groups    []lag.GroupStatus
		want      []string
	}{
		{"trouble in what was read", true, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.Err, Incomplete: true}}, []string{"g ERR false"}},
		{"no trouble in what was read", true, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.OK, Incomplete: true}}, nil},
		{"omitted", true, nil, nil},
		{"recovered", false, []lag.GroupStatus{{Cluster: "c", Group: "g", Status: lag.OK}}, []string{"g OK true"}},
	} {
		got = nil
		groups = step.groups
		partial = nil
		if step.isPartial {
			partial = []string{"c"}
		}
		r.look(t.Context())
		if !slices.Equal(got, step.want) {
			t.Errorf("%s: %q, want %q", step.name, got, step.want)
		}
	}
}

// hanging is a Sender whose target does not answer about some groups.
type hanging struct {
	notes
	silent string
}

func (h *hanging) Send(ctx context.Context, m *Message, over bool) error {
	if strings.Contains(h.silent, m.Group.Group) {
		time.Sleep(27 * time.Second)
		return errors.New("no answer")
	}
	return h.notes.Send(ctx, m, over)
}

// A target that hangs keeps nobody else from being told: neither other notifiers, nor, where it hangs for some groups only, those of others.
func TestATargetThatHangsHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const silent = "abcdefghijklmnopqrstuvwxyz"
		var groups []lag.GroupStatus
		for _, g := range silent + "~" {
			groups = append(groups, lag.GroupStatus{Cluster: "c", Group: string(g), Status: lag.Warn})
		}
		late := lag.GroupStatus{Cluster: "c", Group: "late", Status: lag.Err}
		hangs, well := hanging{silent: silent}, notes{}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		begun := time.Now()
		r := newRouter(Config{Routes: []*Route{{Name: "a", Once: true, Sender: &hangs}, {Name: "b", Once: true, Allow: regexp.MustCompile("late"), Sender: &well}},
			Look: func() []lag.GroupStatus {
				if time.Since(begun) > 5*time.Minute && len(well) != 1 {
					t.Errorf("after three minutes the other notifier has told %q", well)
				}
				if time.Since(begun) > 2*time.Minute {
					return append(slices.Clone(groups), late)
				}
				return groups
			}})
		if err := r.Run(ctx); err != nil {
			t.Error(err)
		}
		if want := []string{"~ WARN false", "late ERR false"}; !slices.Equal(hangs.notes, want) {
			t.Errorf("the target that hangs for some groups was told %q, want %q", hangs.notes, want)
		}
	})
}

// failing is a Sender that cannot send while err is set.
type failing struct {
	notes
	err error
}

func (f *failing) Send(ctx context.Context, m *Message, over bool) error {
	if f.err != nil {
		return f.err
	}
	return f.notes.Send(ctx, m, over)
}

func parsed(t *testing.T, text string) *Template {
	t.Helper()
	tmpl, err := ParseTemplate("x", text)
	if err != nil {
		t.Fatal(err)
	}
	return tmpl
}

func TestHTTPTriesAgain(t *testing.T) {
	var got []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		user, _, _ := r.BasicAuth()
		got = append(got, fmt.Sprintf("%s %s %s %s %s", r.Method, r.URL, user, r.Header.Get("X-Team"), body))
		if len(got) < 3 {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if len(got) > 3 {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	call := Call{"PUT", parsed(t, server.URL+"/{{.Group}}"), parsed(t, "{{.Result.TotalLag}}")}
	h := &HTTP{Open: call, Over: call, Header: map[string]string{"X-Team": "a"}, Username: "u", Attempts: 4, Pause: time.Millisecond, Client: server.Client()}
	if err := h.Send(t.Context(), sample(), false); err != nil || len(got) != 3 || got[2] != "PUT /g u a 70" {
		t.Errorf("%q, %v", got, err)
	}
	if err := h.Send(t.Context(), sample(), true); err == nil || len(got) != 4 {
		t.Errorf("a refusal is tried again: %q, %v", got, err)
	}
}

// mailServer takes one mail on ln, but not for nobody@ or full@. polite tells that it answers QUIT, as some do not.
func mailServer(ln net.Listener, polite bool) (letter <-chan string) {
	got := make(chan string, 1)
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "220 here\r\n")
		var text strings.Builder
		data := false
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			line := lines.Text()
			text.WriteString(line + "\n")
			switch {
			case data && line != ".":
			case strings.HasPrefix(line, "DATA"):
				data = true
				fmt.Fprint(conn, "354 go on\r\n")
			case strings.HasPrefix(line, "RCPT TO:<nobody@"):
				fmt.Fprint(conn, "550 no such user\r\n")
			case strings.HasPrefix(line, "RCPT TO:<full@"):
				fmt.Fprint(conn, "452 try again later\r\n")
			case line == "QUIT":
				if polite {
					fmt.Fprint(conn, "221 bye\r\n")
				}
				got <- text.String()
				return
			default:
				data = false
				fmt.Fprint(conn, "250 ok\r\n")
			}
		}
	}()
	return got
}

func TestMail(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	letter := mailServer(ln, true)
	m := &Mail{
		Server: ln.Addr().String(), From: "Lag ü <a@example.org>", To: []string{"b@example.org", "c@example.org", "root"}, TLS: &tls.Config{}, Timeout: 10 * time.Second,
		Open: parsed(t, "Subject: {{.Group}} ü\nContent-Type: text/html\n\n<b>{{.Result.Status}}</b>\n"),
	}
	if err := m.Send(t.Context(), sample(), false); err != nil {
		t.Fatal(err)
	}
	got := <-letter
	for _, want := range []string{
		"MAIL FROM:<a@example.org>", "RCPT TO:<c@example.org>", "RCPT TO:<root>", "From: =?utf-8?q?Lag_=C3=BC?= <a@example.org>", "To: <b@example.org>, <c@example.org>, root",
		"Subject: =?utf-8?q?g_=C3=BC?=", "Content-Type: text/html", "\n\n<b>ERR</b>\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s\nlacks %q", got, want)
		}
	}
	m.Open = parsed(t, "no subject")
	if err := m.Send(t.Context(), sample(), false); err == nil {
		t.Error("a text without a subject is sent")
	}
}

// A mail that the server has accepted is sent, however the connection ends: trying again would send it once more with each look.
func TestAcceptedMailIsSent(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	letter := mailServer(ln, false)
	m := &Mail{Server: ln.Addr().String(), From: "a@example.org", To: []string{"b@example.org"}, TLS: &tls.Config{}, Timeout: 10 * time.Second, Open: parsed(t, "Subject: x")}
	if err := m.Send(t.Context(), sample(), false); err != nil {
		t.Error(err)
	}
	<-letter
}

// A recipient who is gone keeps the mail from nobody else; one who is refused for now gets it with the others later.
func TestRefusedRecipients(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, c := range []struct {
		to   []string
		sent bool
	}{
		{[]string{"nobody@example.org", "b@example.org"}, true},
		{[]string{"b@example.org", "full@example.org"}, false},
		{[]string{"nobody@example.org"}, false},
	} {
		letter := mailServer(ln, true)
		m := &Mail{Server: ln.Addr().String(), From: "a@example.org", To: c.to, TLS: &tls.Config{}, Timeout: 10 * time.Second, Open: parsed(t, "Subject: x")}
		err := m.Send(t.Context(), sample(), false)
		if err == nil || errors.Is(err, ErrNotToAll) != c.sent {
			t.Errorf("%s: %v", c.to, err)
		}
		if c.sent {
			<-letter
		}
	}
}

func TestMailWithTLSFromTheStart(t *testing.T) {
	https := httptest.NewTLSServer(nil) // has a certificate
	defer https.Close()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", https.TLS)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	letter := mailServer(ln, true)
	m := &Mail{
		Server: ln.Addr().String(), From: "a@example.org", To: []string{"b@example.org"}, TLS: https.Client().Transport.(*http.Transport).TLSClientConfig, TLSFirst: true,
		Timeout: 10 * time.Second, Open: parsed(t, "Subject: x"),
	}
	if err := m.Send(t.Context(), sample(), false); err != nil {
		t.Fatal(err)
	}
	<-letter
}

// newRouter fills in what a test leaves out of cfg.
func newRouter(cfg Config) *Router {
	cfg.Every = cmp.Or(cfg.Every, time.Minute)
	if cfg.Lease == nil {
		cfg.Lease = &Alone{}
	}
	if cfg.Unread == nil {
		cfg.Unread = func() []string { return nil }
	}
	if cfg.Partial == nil {
		cfg.Partial = func() []string { return nil }
	}
	return New(cfg)
}
