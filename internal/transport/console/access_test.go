//go:build integration || console

package console_test

import (
	"net/url"
	"regexp"
	"strings"
	"testing"
)

func TestAccountsAreManaged(t *testing.T) {
	t.Parallel()
	b, admin := startSecured(t)
	b.Create("etl.in", 1)
	admin.want("POST /ui/sign-in user=admin&password=secret", 200, ">Access<")
	create := func(request string) string {
		m := regexp.MustCompile(`id="secret">(.+?)<`).FindStringSubmatch(admin.want(request, 200, "shown only here"))
		if m == nil {
			t.FailNow()
		}
		return m[1]
	}
	ann := visit(t, b)
	ann.base = admin.base

	// The underscore keeps a search for this name from matching the random ID of another token.
	password := create("POST /ui/access/users user=ann_1")
	ann.want("POST /ui/sign-in?next=/ui/topics user=ann_1&password="+password, 200, "No topics that you may see")
	if strings.Contains(admin.want("POST /ui/access/users user=ann_1&password=hunter2", 409, "already exists"), "hunter2") {
		t.Error("a rejected password is sent back")
	}
	admin.want("POST /ui/access/users?edit=bob password=x", 404, "not found")
	admin.want("POST /ui/access/users?edit=ann_1 password=other", 200, "Password saved")
	ann.want("GET /ui/topics", 200, "Password")

	admin.want("POST /ui/access/tokens user=ann_1&ttl=soon", 400, "positive duration")
	token := create("POST /ui/access/tokens user=ann_1&ttl=1h&description=deploy")
	if strings.Contains(admin.want("GET /ui/access/tokens", 200, "deploy"), token) {
		t.Error("the list shows a token's secret")
	}
	admin.want("POST /ui/access/acls principal=ann_1&effect=allow&operation=read&resource=topic&name=etl.*", 200, "every topic that starts with etl.")
	ann.want("POST /ui/sign-in?next=/ui/topics token="+token, 200, "etl.in")
	for _, change := range []string{
		"users user=eve", "users delete=ann_1&confirmed=", "tokens user=eve&ttl=1h", "quotas principal=ann_1&fetch=1MiB",
		"acls principal=ann_1&effect=allow&operation=all&resource=cluster",
	} {
		ann.want("POST /ui/access/"+change, 403, "User:ann_1 needs")
	}

	admin.want("POST /ui/access/quotas principal=ann_1", 400, "at least one limit")
	admin.want("POST /ui/access/quotas principal=ann_1&produce=fast", 400, "produce rate")
	admin.want("POST /ui/access/quotas principal=ann_1&produce=10MiB/s&connections=3", 200, "10MiB/s")
	for _, c := range [][2]string{{"acls", "The ACL is deleted"}, {"quotas", "Quota deleted"}, {"tokens", "of ann_1 is revoked"}, {"users", "User ann_1 is deleted"}} {
		list, notice := c[0], c[1]
		path := "/ui/access/" + list + "?q=ann_1"
		entries, _ := admin.collect(path, `name="delete" value="(.*?)">`)
		if len(entries) == 0 {
			t.Fatalf("%s lists nothing", path)
		}
		for _, entry := range entries {
			admin.want("POST "+path+" confirmed=&delete="+url.QueryEscape(entry), 200, notice)
		}
		admin.want("GET "+path, 200, "No matching")
	}
}

func TestLinkToTheACLsOfAUserShowsNoOthers(t *testing.T) {
	t.Parallel()
	b, _ := startSecured(t)
	for _, user := range []string{"ann", "anna"} {
		b.Do("PUT /v1/users/"+user, `{"password":"pw"}`, nil)
		b.Do("POST /v1/acls", `{"acls":[{"principal":"`+user+`","resource":"topic","name":"t","operation":"read"}]}`, nil)
	}
	admin := visit(t, b)
	links, _ := admin.collect("/ui/access/users", `href="([^"]*)" title="Show its ACLs">ann<`)
	if len(links) != 1 {
		t.Fatalf("got the links %q, want one", links)
	}
	if principals, _ := admin.collect(links[0], `class="name">(User:\w+)`); strings.Join(principals, " ") != "User:ann" {
		t.Errorf("the link shows the ACLs of %q", principals)
	}
}
