//go:build integration || console

package console_test

import (
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// The build tag console adds TestEveryForm, which sends each form twice and to changed objects.

const formID = "&form-id=ABCDEFGHIJKLMNOPQRSTUVWXYZ"

// doubleClick sends a request twice at once, and once more afterwards. text is on the first two pages, and
// later on the third.
func (v *visitor) doubleClick(request, text, later string, between func()) {
	v.t.Helper()
	var clicks sync.WaitGroup
	for range 2 {
		clicks.Go(func() { v.want(request, 200, text) })
	}
	clicks.Wait()
	between()
	v.want(request, 200, later)
}

func TestDoubleClickTakesEffectOnce(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	work(t, b, 1, "ack?")
	rerun := v.review("/ui/queue/jobs?queue=q", "do=rerun&selected=t:0:0", "t:0:0:")
	v.doubleClick(rerun, "t:0:0", "since your review, and its state is acked", func() { work(t, b, 1, "ack?") })
	v.want("GET /v1/queues/q/jobs/t:0:0", 200, `"state":"acked"`)

	v.doubleClick("POST /ui/topic/produce?topic=t value=a"+formID, "Record produced at offset 1 ", "Record produced at offset 1 ", func() {})
	b.Do("PUT /v1/schedules/s", `{"topic":"t","value":1,"every":"24h"}`, nil)
	v.doubleClick(v.review("/ui/queues/schedules", "do=run&schedule=s", "one job"), "has written the job t:0:2:", "already been run since your review", func() {})
	if got := b.Count("t"); got != 3 {
		t.Errorf("the topic has %d records, want the first job and one from each form", got)
	}

	v.want("POST /ui/topic/produce?topic=t value=b"+formID, 200, "Record produced")
	v.want(v.review("/ui/queues/schedules", "do=run&schedule=s", "one job"), 200, "has written the job t:0:4:")
	if got := b.Count("t"); got != 5 {
		t.Errorf("the topic has %d records, want 5: other content and a new review are no repetitions", got)
	}
}

func TestSecretSurvivesReloadsForItsViewerOnly(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/bob", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"bob","resource":"cluster","operation":"alter"}]}`, nil)
	v.want("POST /ui/sign-in user=admin&password=secret", 200, "")
	resp, err := v.PostForm(v.base+"/ui/access/users", url.Values{"user": {"ann"}})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	reload := "GET " + resp.Request.URL.RequestURI()
	password := regexp.MustCompile(`id="secret">(.+?)<`).FindStringSubmatch(v.want(reload, 200, `id="secret"`))
	if password == nil || strings.Contains(reload, password[1]) {
		t.Fatalf("%s shows the password %q", reload, password)
	}
	v.want("POST /ui/sign-in user=ann&password="+password[1], 200, "User:ann")
	v.want("POST /ui/sign-in user=bob&password=pw", 200, "User:bob")
	if strings.Contains(v.want(reload, 200, "ann"), password[1]) {
		t.Error("the next user of the browser sees the password")
	}
	v.want("POST /ui/access/users?edit=bob", 400, "signs you out")
}

func TestOnlyAChangeLeavesANotice(t *testing.T) {
	t.Parallel()
	_, v := startQueue(t, 1)
	resp, err := v.PostForm(v.base+"/ui/queue?queue=q", url.Values{"do": {"pause"}})
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	for _, path := range []string{resp.Request.URL.RequestURI(), "/ui/queue?queue=q&done=resumed"} {
		if strings.Contains(v.want("GET "+path, 200, ""), `id="outcome"`) {
			t.Errorf("%s has a notice", path)
		}
	}
	v.want("POST /ui/queue?queue=q&confirmed=&scheduled=on do=purge", 200, "Purge queue?")
}

func TestGoBackKeepsInputAndOrigin(t *testing.T) {
	t.Parallel()
	_, v := startQueue(t, 1)
	goBack := func(path, form, from, text string) {
		t.Helper()
		fields := hiddenFields(v.want("POST "+path+" "+form, 200, "Go back", "Referer", v.base+from))
		v.want("POST "+path+" form-back=&"+fields.Encode(), 200, text)
	}
	goBack("/ui/schemas/new", "schema=typed-value&type=JSON&text={}", "/ui/schemas/new", `name="schema" value="typed-value"`)
	goBack("/ui/queue?queue=q", "do=purge", "/ui/queue/workers?queue=q", "No workers")
}

func TestPastedTextIsReadAsMeant(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Create("t", 1)
	v.want("POST /ui/sign-in user=admin+&password=secret", 200, "User:admin")
	v.want("POST /ui/access/users user=%E2%80%8Bann+&password=pw", 200, ">ann<")
	const deny = "POST /ui/access/acls principal=ann+&effect=deny&operation=read&resource=group&name="
	v.want(deny+"hr.g%C2%A0", 200, "group hr.g\n")
	if page := v.want(deny+"*.g", 400, "patterns are not supported"); strings.Contains(page, "acls[0]") {
		t.Error("the error names a list that the form does not have")
	}

	const register = "POST /ui/schemas/new type=AVRO&confirmed=&schema="
	v.want(register+"inv-value&text=%22int%22", 200, "registered as version 1")
	v.want(register+"inv-value+&text=%22long%22", 200, "registered as version 2")
	v.want("POST /ui/schemas/new type=AVRO&schema=inv-value&text=%22int%22", 200, "Nothing was registered, because version 1")
	v.want("GET /ui/schema?schema=other-value&id=1", 200, "inv-value")

	v.want("POST /ui/topic/produce?topic=t key=k&value="+strings.Repeat("%22", 1_000_000), 200, "Record produced")
}

func TestNoReviewWithoutPermission(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Create("t", 1)
	b.Join("g", "m", "t")
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"*","operation":"read"},
		{"principal":"ann","resource":"group","name":"*","operation":"describe"},{"principal":"ann","resource":"cluster","operation":"describe"}]}`, nil)
	v.want("POST /ui/sign-in user=ann&password=pw", 200, "User:ann")
	for _, path := range []string{
		"topics/new", "topic/produce", "topic/settings", "topic/delete", "group/seek", "group/delete", "group/dead-letters?do=retry-all",
		"transactions", "access/users", "access/acls", "access/tokens", "access/quotas",
	} {
		v.want("POST /ui/"+path+" topic=t&group=g&retentionMs=1s&to=latest&delete=ann&id=tx", 403, "User:ann needs")
	}
}
