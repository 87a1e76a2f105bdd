//go:build integration || console

package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestRedirectsStayShort(t *testing.T) {
	t.Parallel()
	_, v := startSecured(t)
	v.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	long := strings.Repeat("a", 4200)
	password := url.Values{"user": {"admin"}, "password": {"secret"}}
	for _, c := range []struct {
		path string
		form url.Values // nil for a GET
		want string
	}{
		{"/ui/topics?q=a", nil, "/ui/sign-in?next=%2Fui%2Ftopics%3Fq%3Da"},
		{"/ui/topics/t?contains=" + long, nil, "/ui/sign-in"},
		{"/ui/topics?q=" + strings.Repeat("%2F", 300), nil, "/ui/sign-in?next=%2Fui%2Ftopics%3Fq%3D" + strings.Repeat("%252F", 300)},
		{"/ui/topics?q=" + strings.Repeat("%2F", 500), nil, "/ui/sign-in"},
		{"/ui/" + long, nil, "/ui/sign-in"},
		{"/ui/static/index.html?" + long, nil, "./"},
		{"/ui/sign-in?next=" + url.QueryEscape("/ui/topics?sort=rate&q="+long), password, "/ui/topics?sort=rate"},
		{"/ui/sign-in?next=" + url.QueryEscape("/ui/topics?"+strings.Repeat("q=a&", 1000)), password, "/ui/"},
		{"/ui/sign-in?next=/ui/" + long, password, "/ui/"},
		{"/ui/sign-in?next=/ui/" + url.QueryEscape(strings.Repeat("é", 1000)), password, "/ui/"},
	} {
		send := v.Get
		if c.form != nil {
			send = func(target string) (*http.Response, error) { return v.PostForm(target, c.form) }
		}
		resp, err := send(v.base + c.path)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if got := resp.Header.Get("Location"); got != c.want {
			t.Errorf("%.60s: %s to %.60q, want %q", c.path, resp.Status, got, c.want)
		}
	}
}
