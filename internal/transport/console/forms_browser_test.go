//go:build console

package console_test

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"golang.org/x/net/html"
)

// browser has no scripts, and reaches a cluster through a load balancer that signs it in as admin.
type browser struct {
	t       *testing.T
	cluster *nodetest.Cluster
	turn    int
	client  http.Client
	// typed is what its user enters in the fields with these names.
	typed func(action, field string) (string, bool)
}

func newBrowser(t *testing.T, c *nodetest.Cluster, typed func(action, field string) (string, bool)) *browser {
	b := &browser{t: t, cluster: c, typed: typed}
	b.client.Transport = b
	b.client.Jar, _ = cookiejar.New(nil)
	return b
}

// signIn gives the browser a session of its own, without which no page offers to sign out.
func (b *browser) signIn() *browser {
	form, _ := b.do(action{url: "/ui/sign-in"}).find(func(a action) bool { return a.label == "Sign in" })
	b.do(form)
	return b
}

// RoundTrip sends each request to the next broker.
func (b *browser) RoundTrip(in *http.Request) (*http.Response, error) {
	b.turn++
	out := in.Clone(in.Context())
	out.URL.Host = strings.TrimPrefix(b.cluster.URL(b.turn%b.cluster.Size()), "http://")
	out.SetBasicAuth("admin", "secret")
	return b.cluster.HTTP.Transport.RoundTrip(out)
}

// document is a page that a browser has loaded.
type document struct {
	url          *url.URL
	status       int
	isRedirected bool
	outcome      string // its notice and its secret
	problems     string // its error and its warnings
	// actions has a request for each link, and for each button of each form.
	actions []action
}

type action struct {
	label  string // the text of its button
	url    string
	fields url.Values // nil for a GET
	text   string     // of its form
}

// variable matches the timestamps and random ids that differ between fixtures.
var variable = regexp.MustCompile(`\d{12,}|[0-9a-f-]{36}`)

// key identifies an action in any fixture.
func (a action) key() string {
	return strings.TrimSpace(variable.ReplaceAllString(a.url, "") + " " + a.label)
}

func (d document) find(match func(action) bool) (action, bool) {
	i := slices.IndexFunc(d.actions, match)
	if i < 0 {
		return action{}, false
	}
	return d.actions[i], true
}

func (d document) String() string {
	return fmt.Sprintf("status %d at %s, outcome %q, problems %q", d.status, d.url.Path, d.outcome, d.problems)
}

func (b *browser) do(a action) document {
	b.t.Helper()
	const origin = "http://console.example"
	send := b.client.Get
	if a.fields != nil {
		send = func(target string) (*http.Response, error) { return b.client.PostForm(target, a.fields) }
	}
	resp, err := send(origin + a.url)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	root, _ := html.Parse(strings.NewReader(string(body))) // it accepts any text
	d := document{url: resp.Request.URL, status: resp.StatusCode, isRedirected: resp.Request.Response != nil}
	for n := range root.Descendants() {
		switch id, _ := attribute(n, "id"); {
		case id == "outcome" || id == "secret":
			d.outcome += textOf(n)
		case id == "error" || id == "warnings":
			d.problems += textOf(n)
		case isElement(n, "a"):
			href, _ := attribute(n, "href")
			d.actions = append(d.actions, action{url: d.resolve(href).RequestURI()})
		case isElement(n, "form"):
			d.actions = append(d.actions, b.fill(d, n)...)
		}
	}
	return d
}

func (d document) resolve(reference string) *url.URL {
	target, err := d.url.Parse(reference)
	if err != nil || target.Host != d.url.Host {
		return d.url
	}
	return target
}

// fill types into a form, checks its boxes, and returns an action for each of its buttons.
func (b *browser) fill(d document, form *html.Node) (actions []action) {
	reference, _ := attribute(form, "action")
	target := *d.resolve(reference)
	method, _ := attribute(form, "method")
	fields := url.Values{}
	var buttons []*html.Node
	for n := range form.Descendants() {
		name, isNamed := attribute(n, "name")
		kind, _ := attribute(n, "type")
		_, isDisabled := attribute(n, "disabled")
		typed, isTyped := b.typed(target.Path, name)
		switch {
		case isElement(n, "button"):
			buttons = append(buttons, n)
		case !isNamed || isDisabled:
		case isTyped && kind != "hidden":
			fields.Add(name, typed)
		default:
			fields.Add(name, valueOf(n))
		}
	}
	for _, button := range buttons {
		sent := maps.Clone(fields)
		if name, isNamed := attribute(button, "name"); isNamed {
			sent.Set(name, valueOf(button))
		}
		if method == "post" {
			actions = append(actions, action{textOf(button), target.RequestURI(), sent, textOf(form)})
		} else if textOf(button) == "Preview" { // the other queries only filter their page
			actions = append(actions, action{url: target.Path + "?" + sent.Encode()})
		}
	}
	return actions
}

func valueOf(n *html.Node) (value string) {
	switch {
	case isElement(n, "textarea"):
		return textOf(n)
	case !isElement(n, "select"):
		value, _ = attribute(n, "value")
		return value
	}
	var first, selected *html.Node
	for option := range n.Descendants() {
		if _, isSelected := attribute(option, "selected"); isSelected {
			selected = option
		}
		if isElement(option, "option") {
			first = cmp.Or(first, option)
		}
	}
	if first == nil {
		return ""
	}
	return valueOf(cmp.Or(selected, first))
}

func isElement(n *html.Node, tag string) bool { return n.Type == html.ElementNode && n.Data == tag }

func attribute(n *html.Node, name string) (string, bool) {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val, true
		}
	}
	return "", false
}

func textOf(n *html.Node) string {
	var text strings.Builder
	for child := range n.Descendants() {
		if child.Type == html.TextNode {
			text.WriteString(child.Data)
		}
	}
	return strings.TrimSpace(text.String())
}

// trail is the keys of the actions that lead from a start page to a button.
type trail []string

func (tr trail) String() string { return tr[len(tr)-2] + " → " + tr[len(tr)-1] }

// crawl follows all links, and returns a trail to each kind of button on each kind of page.
func (b *browser) crawl(starts ...string) (found []trail) {
	type stop struct {
		action
		trail trail
	}
	var queue []stop
	for _, start := range starts {
		queue = append(queue, stop{action{url: start}, trail{start}})
	}
	seen := map[string]bool{}
	for i := 0; i < len(queue); i++ {
		d := b.do(queue[i].action)
		for _, a := range d.actions {
			kind := kindOf(d, a)
			if seen[kind] || !strings.HasPrefix(a.url, "/ui/") {
				continue
			}
			seen[kind] = true
			next := append(slices.Clone(queue[i].trail), a.key())
			if a.fields == nil {
				queue = append(queue, stop{a, next})
			} else {
				found = append(found, next)
			}
		}
	}
	return found
}

// kindOf is equal for actions that need not both be tried.
func kindOf(d document, a action) string {
	if a.fields == nil {
		return a.key()
	}
	path, _, _ := strings.Cut(a.url, "?")
	if isInHeading := path == "/ui/sign-out" || path == "/ui/queue"; isInHeading {
		return path + a.label
	}
	return d.url.Path + path + a.label
}

// open follows a trail, and returns its button without pressing it.
func (b *browser) open(tr trail) action {
	b.t.Helper()
	next := action{url: tr[0]}
	for _, key := range tr[1:] {
		var ok bool
		next, ok = b.do(next).find(func(a action) bool { return a.key() == key })
		if !ok {
			b.t.Fatalf("%v: no action %s", tr, key)
		}
	}
	return next
}

// confirmation returns the button that confirms a review.
func (d document) confirmation() (action, bool) {
	return d.find(func(a action) bool { return a.fields.Has("confirmed") && !d.isRedirected })
}
