//go:build integration || console

package console_test

import (
	"net/url"
	"testing"
)

func TestSessionLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	home, _ := url.Parse(v.base + "/ui/")
	for leave, wantCookies := range map[string]int{"POST /ui/sign-out": 0, "POST /ui/sign-in user=ann&password=pw": 1} {
		v.want("POST /ui/sign-in user=admin&password=secret", 200, "User:admin")
		session := v.Jar.Cookies(home)[0].String()
		v.want("POST /ui/access/tokens user=ann&ttl=1h", 200, "shown only here")
		v.want(leave, 200, "")
		if cookies := v.Jar.Cookies(home); len(cookies) != wantCookies {
			t.Errorf("%s leaves the cookies %v, want %d", leave, cookies, wantCookies)
		}
		other := visit(t, b)
		other.base = v.base
		other.want("GET /ui/topics", 200, "Password", "Cookie", session)
	}
}
