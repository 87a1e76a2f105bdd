//go:build integration || console

package console_test

import (
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// visitor is a browser without scripts.
type visitor struct {
	t    *testing.T
	base string
	http.Client
}

func visit(t *testing.T, b *nodetest.Broker) *visitor {
	jar, _ := cookiejar.New(nil)
	return &visitor{t, b.URL, http.Client{Jar: jar}}
}

func visitAt(t *testing.T, c *nodetest.Cluster, broker int) *visitor {
	return &visitor{t, c.URL(broker), *c.HTTP}
}

// want sends "METHOD path [form]" and checks the status and a text of the page that it leads to.
func (v *visitor) want(request string, status int, text string, headers ...string) string {
	v.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	req, err := http.NewRequest(parts[0], v.base+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		v.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for h := range slices.Chunk(headers, 2) {
		req.Header.Set(h[0], h[1])
	}
	resp, err := v.Do(req)
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	page := html.UnescapeString(string(body))
	// A form with an empty "confirmed" stands for a user who confirms its review.
	button := confirmButton.FindStringSubmatch(page)
	if button != nil && unreviewed.MatchString(parts[2]) {
		fields := hiddenFields(string(body))
		fields.Set("confirmed", button[1])
		typed, _ := url.ParseQuery(parts[2])
		maps.Copy(typed, fields)
		return v.want("POST "+parts[1]+" "+typed.Encode(), status, text, headers...)
	}
	if err != nil || resp.StatusCode != status || !strings.Contains(page, text) {
		v.t.Errorf("%.200s: got %s (%v), want %d with %q in:\n%.1500s", request, resp.Status, err, status, text, page[strings.Index(page, "<h1")+1:])
	}
	return page
}

var (
	confirmButton = regexp.MustCompile(`name="confirmed" value="(.*?)"`)
	hiddenField   = regexp.MustCompile(`(?s)type="hidden" name="(.*?)" value="(.*?)">`)
	unreviewed    = regexp.MustCompile(`(^|&)confirmed=($|&)`)
)

// hiddenFields returns those of the forms below the page's header.
func hiddenFields(page string) url.Values {
	_, page, _ = strings.Cut(page, "<main")
	fields := url.Values{}
	for _, m := range hiddenField.FindAllStringSubmatch(page, -1) {
		fields.Add(m[1], html.UnescapeString(m[2]))
	}
	return fields
}

// collect follows the "next" links from path, and returns the matches of pattern's group.
func (v *visitor) collect(path, pattern string) (found []string, pages int) {
	v.t.Helper()
	for pages = 1; pages < 500; pages++ {
		page := v.want("GET "+path, 200, "")
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
			found = append(found, m[1])
		}
		next := regexp.MustCompile(`rel="next" href="(.*?)"`).FindStringSubmatch(page)
		if next == nil {
			break
		}
		path = next[1]
	}
	return found, pages
}

const shownValue = `<pre class="kind-text">(.*?)<`

func TestPagingShowsEachRecordOnce(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 3)
	var want []string
	for p, n := range []int{130, 0, 21} {
		var records []client.Record
		for i := range n {
			want = append(want, fmt.Sprintf("v%d-%03d", p, i))
			records = append(records, client.Record{Key: []byte("k"), Value: []byte(want[len(want)-1])})
		}
		if n > 0 {
			b.Add("t", p, records...)
		}
	}
	for query, want := range map[string][]string{
		"from=newest": want, "from=oldest": want, "from=time&time=1h": want, "key=k": want, "key=other": nil,
		"from=offset&offset=60": want[60:130], "partition=2": want[130:], "from=time&time=2099-01-01": nil,
	} {
		if got, _ := visit(t, b).collect("/ui/topic?topic=t&"+query, shownValue); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Errorf("%s shows %v, want %v", query, got, want)
		}
	}
}

func TestEveryGroupIsListedAndLinkable(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--lag-refresh=0s")
	b.Create("t", 1)
	names := []string{".", "..", "a/b", "%2F", "a+b &c=#", "<b>", "日本"}
	for i := range 50 {
		names = append(names, fmt.Sprint("group-", i))
	}
	for i, name := range names {
		b.Do(fmt.Sprintf("PUT /v1/consumer/register?topic=t&consumerId=%d&group=%s", i, url.QueryEscape(name)), "", nil)
	}
	v := visit(t, b)
	const groupLink = `href="(/ui/group\?.*?)"`
	links, pages := v.collect("/ui/groups", groupLink)
	var headings []string
	for _, link := range links {
		heading, _ := v.collect(link, `Groups</a> (.*)</h1>`)
		headings = append(headings, heading...)
	}
	slices.Sort(names)
	if slices.Sort(headings); !slices.Equal(headings, names) || pages != 2 {
		t.Errorf("%d pages lead to %q, want 2 and %q", pages, headings, names)
	}
	if links, _ := v.collect("/ui/groups?q=GROUP-4", groupLink); len(links) != 11 {
		t.Errorf("search found %v, want 11 groups", links)
	}
}

func TestTombstoneHasNoDownload(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	visit(t, b).want("POST /ui/topic/produce?topic=t as=tombstone", 400, "needs the key")
	if strings.Contains(visit(t, b).want("POST /ui/topic/produce?topic=t key=k&as=tombstone", 200, "null, 0 B"), "Download") {
		t.Error("a null value is offered as an empty file")
	}
}

func TestOpenTransactionsAreListed(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	v := visit(t, b)
	v.want("GET /ui/transactions", 200, "No open transactions")
	b.Begin("billing-0", "t")
	if page := v.want("GET /ui/transactions", 200, "billing-0"); strings.Count(page, "<h1>") != 1 || !strings.Contains(page, "t / 0") {
		t.Errorf("want one heading and the partition in\n%s", page)
	}
	v.want("POST /ui/transactions id=billing-0", 200, "its producer fenced")
	v.want("POST /ui/transactions id=billing-0&confirmed=", 200, "Transaction aborted")
	v.want("POST /ui/transactions id=billing-0&confirmed=", 409, "no open transaction")
}

func TestFormsAndErrors(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--allowed-origins=https://shop.example")
	v := visit(t, b)
	v.want("GET /", 200, "1 of 1 brokers ready", "Accept", "text/html")
	v.want("GET /", 404, "")
	v.want("GET /ui/sign-in", 404, "not found")
	v.want("GET /ui/cluster/links", 200, "No links")
	v.want("GET /ui/cluster/plan?change=scale&brokers=3", 200, "from 1 to 3 brokers")
	v.want("GET /ui/topics/new", 200, "Default (7d)")
	v.want("GET /ui/access/users", 409, "authentication is off")
	v.want("POST /ui/topics/new topic=t&retentionMs=soon", 400, `value="soon"`)
	v.want("POST /ui/topics/new topic=t&partitions=1", 200, "Topic created")
	v.want("POST /ui/topic/produce?topic=t value=%00%FFa", 200, "00 ff 61")
	v.want("GET /ui/topic/value?topic=t&partition=0&offset=0", 200, "\x00\xffa")
	v.want("POST /ui/topic/produce?topic=t value="+strings.Repeat("[", 10000)+strings.Repeat("]", 10000), 200, "truncated")
	v.want("POST /ui/topic/produce?topic=t headers=__skein.x:1", 400, "invalid header")
	v.want("POST /ui/topic/produce?topic=t value="+strings.Repeat("x", 4<<20), 400, "exceeds 4MiB")
	for _, query := range []string{"partition=1", "partition=-1", "from=x", "from=offset", "from=time&time=x", "end=x", "until=x", "limit=0", "found=-1", "from=time&time=1h&until=2h"} {
		v.want("GET /ui/topic?topic=t&"+query, 400, "invalid")
	}

	const remove = "POST /ui/topic/delete?topic=t confirmed="
	v.want("POST /ui/topic/delete?topic=t", 200, "cannot be undone")
	v.want(remove, 403, "cross-origin", "Sec-Fetch-Site", "same-site")
	v.want(remove, 403, "SKEIN_ALLOWED_ORIGINS", "Origin", b.URL)
	v.want(remove, 200, "No topics yet")
	v.want("GET /ui/topic?topic=t", 404, "unknown topic")
}

// startSecured returns a broker whose methods act as admin, and a visitor who has not signed in.
func startSecured(t *testing.T) (*nodetest.Broker, *visitor) {
	file := t.TempDir() + "/password"
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	b := nodetest.Start(t, "--auth=required", "--admin-password-file="+file)
	v := visit(t, b)
	b.URL = strings.Replace(b.URL, "//", "//admin:secret@", 1)
	return b, v
}

func TestSessionHasOnlyItsUsersPermissions(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"shared","operation":"describe"},
		{"principal":"ann","resource":"group","name":"shared","operation":"describe"}]}`, nil)
	for _, name := range []string{"private", "shared"} {
		b.Create(name, 1)
		b.Do("PUT /v1/consumer/register?topic=private&topic=shared&consumerId="+name+"&group="+name, "", nil)
	}

	v.want("GET /ui/topics", 200, "Password")
	v.want("POST /ui/sign-in?next=/ui/groups user=ann&password=pw", 200, "Consumer groups")
	for _, path := range []string{"topics", "groups", "group", "group/members", "group/seek"} {
		if page := v.want("GET /ui/"+path+"?group=shared", 200, "shared"); strings.Contains(page, "private") {
			t.Errorf("/ui/%s reveals a private name", path)
		}
	}
	for _, path := range []string{"clients", "cluster", "cluster/generations", "cluster/plan", "topic?topic=shared", "group?group=private", "topic?topic=shared&q=x",
		"access/users", "access/acls", "access/tokens", "access/quotas"} {
		v.want("GET /ui/"+path, 403, "User:ann needs")
	}

	if page := v.want("GET /ui/", 200, "you may not describe the cluster"); strings.Contains(page, "private") || strings.Contains(page, "Nothing needs") {
		t.Errorf("the home page reveals a private name, or claims that all is well:\n%s", page)
	}
	v.want("POST /ui/schemas/new schema=s&type=AVRO&text=%22int%22&confirmed=", 403, "User:ann needs")

	if strings.Contains(v.want("GET /ui/topics", 200, "shared"), "New topic") {
		t.Error("a user who cannot create topics is offered to")
	}
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"ann-","prefix":true,"operation":"create"}]}`, nil)
	v.want("GET /ui/topics", 200, "New topic")

	home, _ := url.Parse(v.base + "/ui/")
	cookie := v.Jar.Cookies(home)[0].String()
	v.want("POST /ui/sign-out", 200, "Password")
	v.want("GET /ui/topics", 200, "Password", "Cookie", cookie)
}
