//go:build console

package console_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/console"
)

// These buttons act on no existing object, so they work whatever has become of the fixture.
var objectless = []string{"Create topic", "Create user", "Create token", "Add ACL", "Check compatibility", "Sign in", "Use token", "Sign out"}

// A repetition of these forms is recognized, and has the same result. Any other says that it has changed nothing.
var keyed = []string{"Produce record", "Create user", "Set password", "Create token", "Sign in", "Use token", "Sign out"}

// TestEveryForm finds the forms by crawling. If it cannot reach or send a new one, give the fixture an
// object for it, and fixture.typed its input.
func TestEveryForm(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := startFixture(t)
		f.populate()
		trails := newBrowser(t, f.Cluster, f.typed).signIn().crawl("/ui/", "/ui/sign-in")
		t.Logf("found %d forms", len(trails))

		var sent []action
		for _, tr := range trails {
			sent = append(sent, f.sendTwice(tr))
			f.clear()
			f.populate()
		}
		checkAllReached(t, sent)
		f.sendStale(trails)
	})
}

// prepare opens a form, and its review if it has one. It returns the request that will make the change.
func (f *fixture) prepare(b *browser, tr trail, needsReview bool) action {
	a := b.open(tr)
	if !needsReview {
		return a
	}
	d := b.do(a)
	confirmation, ok := d.confirmation()
	if !ok {
		f.t.Fatalf("%v: want a review, got %v", tr, d)
	}
	return confirmation
}

// sendTwice sends a form after another user has edited its object, and again after more traffic.
func (f *fixture) sendTwice(tr trail) (first action) {
	b := newBrowser(f.t, f.Cluster, f.typed)
	open := func() action {
		if strings.HasSuffix(tr.String(), " Sign out") {
			b.signIn()
		}
		return b.open(tr)
	}
	first = open()
	if !first.fields.Has("form-id") {
		f.t.Errorf("%v has no id", tr)
	}
	// Whether a form has a review shows only when it is sent, so the edits follow either way.
	before := f.state()
	a := first
	d := b.do(a)
	confirmation, hasReview := d.confirmation()
	f.reviewed[tr.String()] = hasReview
	if hasReview {
		f.checkState(tr, "reviewed", before)
		a = confirmation
	} else {
		f.clear()
		f.populate()
		a = open()
	}
	f.edit()
	before = f.state()
	d = b.do(a)
	isSession := strings.HasPrefix(a.url, "/ui/sign-")
	if !d.isRedirected || d.status != 200 {
		f.t.Errorf("%v: want a redirect to a page, got %v", tr, d)
	}
	if hasNoEffect := d.outcome == "" || maps.Equal(before, f.state()); hasNoEffect && !isSession {
		f.t.Errorf("%v has changed or reported nothing: %v", tr, d)
	}
	f.checkEdits(tr)

	f.work("maxRecords=100&wait=0s", "ack?")
	f.produce()
	before = f.state()
	again := b.do(a)
	isRecognized := again.status == d.status && again.outcome == d.outcome && again.url.Path == d.url.Path
	admitsNoChange := again.status < 500 && again.outcome == "" && again.problems != ""
	isRight := admitsNoChange
	if slices.Contains(keyed, first.label) {
		isRight = isRecognized
	}
	if !isRight {
		f.t.Errorf("%v\nfirst: %v\nagain: %v", tr, d, again)
	}
	f.checkState(tr, "sent again", before)
	return first
}

// sendStale sends the forms after their objects were deleted, and after those were created again.
func (f *fixture) sendStale(trails []trail) {
	b := newBrowser(f.t, f.Cluster, f.typed)
	trails = slices.DeleteFunc(slices.Clone(trails), func(tr trail) bool {
		return slices.ContainsFunc(objectless, func(label string) bool { return strings.HasSuffix(tr.String(), " "+label) })
	})
	var stale []action
	for _, tr := range trails {
		stale = append(stale, f.prepare(b, tr, f.reviewed[tr.String()]))
	}
	sendAll := func(event string) {
		state := f.state()
		for i, a := range stale {
			if d := b.do(a); d.status >= 500 {
				f.t.Errorf("%v, %s: %v", trails[i], event, d)
			}
			state = f.checkState(trails[i], event, state)
			f.api.Do("POST /v1/consumer/heartbeat?consumerId=stuck", "")
		}
	}
	f.clear()
	sendAll("sent after its object was deleted")
	f.populate()
	sendAll("sent after its object was created again")
}

// checkAllReached fails unless the forms include every route, and every button that names an action.
func checkAllReached(t *testing.T, sent []action) {
	for _, route := range console.PostRoutes() {
		if !slices.ContainsFunc(sent, func(a action) bool { return strings.HasPrefix(a.url+"?", route+"?") }) {
			t.Errorf("no form that was found posts to %s", route)
		}
	}
	files, _ := filepath.Glob("templates/*.html")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`name="do" value="(.*?)"`).FindAllStringSubmatch(string(text), -1) {
			if !slices.ContainsFunc(sent, func(a action) bool { return a.fields.Get("do") == m[1] }) {
				t.Errorf("%s: no form that was found has the button %q", file, m[1])
			}
		}
	}
}
