package httpd_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// echoPublic sends one request to a public router whose handlers respond with the URL they see.
func echoPublic(p httpd.Policy, request string, headers ...string) *httptest.ResponseRecorder {
	p.Parameters = map[string][]string{
		"POST /v1/topic/{topic}/messages": {"partitionKey", "partition", "timestamp"},
		"GET /v1/topic/{topic}/stream":    {"group", "consumerId", "from"},
		"PUT /v1/consumer/register":       {"consumerId", "group", "topic", "onNewGroup"},
		"GET /v1/topics/{topic}":          nil,
	}
	router := httpd.NewRouter()
	for pattern := range p.Parameters {
		router.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { httpd.WriteText(w, 200, "", r.URL.RequestURI()) })
	}
	method, target, _ := strings.Cut(request, " ")
	r, w := httptest.NewRequest(method, "http://broker.test"+target, nil), httptest.NewRecorder()
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	router.Public(p).ServeHTTP(w, r)
	return w
}

func TestAliasesAndUnknownParameters(t *testing.T) {
	const (
		produce = "/v1/topic/t/messages"
		stream  = "/v1/topic/t/stream"
	)
	foreign := httpd.Policy{IsForeign: func(string) bool { return true }}
	for _, c := range []struct{ request, want, problem string }{
		{"POST " + produce + "?key=a%26b&PARTITION=1", produce + "?partitionKey=a%26b&partition=1", ""},
		{"POST /v1/topics/t/records?partition_key=a", produce + "?partitionKey=a", ""},
		{"POST " + produce + "?key=a&partitionKey=b", produce + "?key=a&partitionKey=b", `"partitionKey" is also set`},
		{"POST " + produce + "?partionKey=a", produce + "?partionKey=a", `did you mean "partitionKey"?`},
		{"POST " + produce + "?time=1", produce + "?time=1", `did you mean "timestamp"?`},
		{"POST " + produce + "?%zz=1", produce + "?%zz=1", `"%zz"; expected partitionKey, partition`},
		{"POST " + produce + "?r=1", produce + "?r=1", `unknown query parameter "r"`},
		{"PUT /v1/consumers/register?groupId=g&from=earliest&topic[]=a&topic[]=b", "/v1/consumer/register?group=g&onNewGroup=earliest&topic=a&topic=b", ""},
		{"GET /v1/topic/records?x=1", "/v1/topics/records?x=1", "this route takes none"},
		{"GET /v1/topics/a%2Fb/stream?from=latest", "/v1/topic/a%2Fb/stream?from=latest", ""},
		{"GET " + stream + "?r=1&_=2&evs_preamble=2056", stream + "?r=1&_=2&evs_preamble=2056", ""},
	} {
		w := echoPublic(foreign, c.request)
		warning := w.Header().Get(httpd.WarningHeader)
		if w.Body.String() != c.want || !strings.Contains(warning, c.problem) || (warning == "") != (c.problem == "") {
			t.Errorf("foreign %s: got %s with warning %q, want %s with %q", c.request, w.Body, warning, c.want, c.problem)
		}

		wantStatus, wantText := http.StatusOK, c.want
		if c.problem != "" {
			wantStatus, wantText = http.StatusBadRequest, strings.ReplaceAll(c.problem, `"`, `\"`)
		}
		w = echoPublic(httpd.Policy{}, c.request)
		if w.Code != wantStatus || !strings.Contains(w.Body.String(), wantText) || w.Header().Get(httpd.WarningHeader) != "" {
			t.Errorf("%s: got %d %s %v, want %d with %q", c.request, w.Code, w.Body, w.Header(), wantStatus, wantText)
		}
	}
	if got := echoPublic(foreign, "POST "+produce+"?a&a&b&c&d&e&f&g&h").Header()[httpd.WarningHeader]; len(got) != 6 {
		t.Errorf("%d warnings, want the limit of 6", len(got))
	}
	if got := echoPublic(foreign, "POST "+produce+"?%C3%A9%0A").Header().Get(httpd.WarningHeader); !strings.Contains(got, `"\u00e9\n"`) {
		t.Errorf("warning %q is not escaped", got)
	}
	if w := echoPublic(foreign, "POST "+produce+"?dryRun=true"); w.Code != http.StatusBadRequest {
		t.Errorf("a foreign route ignored a dry run: %d", w.Code)
	}
}

func TestCrossOrigin(t *testing.T) {
	const (
		produce = "POST /v1/topic/t/messages"
		stream  = "GET /v1/topic/t/stream"
		shop    = "https://shop.test"
	)
	none, allowed, streams := httpd.Policy{}, httpd.Policy{Origins: []string{shop}}, httpd.Policy{StreamOrigins: []string{shop}}
	for _, c := range []struct {
		policy          httpd.Policy
		request, header string
		status          int
		shared          string
	}{
		{none, produce, "Sec-Fetch-Mode: cors", 200, ""}, // Node's fetch
		{none, produce, "Origin: " + shop, 403, ""},
		{none, produce, "Origin: null", 403, ""},
		{none, produce, "Sec-Fetch-Site: same-site", 403, ""},
		{none, produce, "Origin: http://broker.test", 200, ""},
		{none, stream, "Origin: " + shop, 200, ""},
		{none, stream + "?group=g", "Sec-Fetch-Site: cross-site", 403, ""},
		{none, "HEAD /v1/topics/t/stream?group_id=g", "Referer: " + shop + "/page", 403, ""},
		{allowed, produce, "Origin: " + shop, 200, shop},
		{allowed, produce, "User-Agent: curl", 200, ""},
		{allowed, produce, "Origin: http://broker.test", 403, ""}, // DNS rebinding
		{allowed, "OPTIONS /v1/topic/t/messages", "Origin: https://other.test", 200, ""},
		{streams, stream + "?group=g", "Origin: " + shop, 200, shop},
		{streams, produce, "Origin: " + shop, 403, ""},
		{httpd.Policy{Origins: []string{"*"}}, produce, "Origin: " + shop, 200, "*"},
	} {
		w := echoPublic(c.policy, c.request, c.header)
		h := w.Header()
		if w.Code != c.status || h.Get("Access-Control-Allow-Origin") != c.shared || (h.Get("Access-Control-Expose-Headers") == "*") != (c.shared != "") {
			t.Errorf("%+v: got %d %v", c, w.Code, h)
		}
	}
	w := echoPublic(allowed, "OPTIONS /v1/consumers/register", "Origin: "+shop, "Access-Control-Request-Method: PUT", "Access-Control-Request-Headers: content-type")
	if h := w.Header(); w.Code != 200 || h.Get("Access-Control-Allow-Origin") != shop || h.Get("Access-Control-Allow-Methods") != "PUT" || h.Get("Access-Control-Allow-Headers") != "content-type" {
		t.Errorf("preflight: %d %v", w.Code, h)
	}
}

func TestProtect(t *testing.T) {
	for origin, want := range map[string]int{"": 200, "https://shop.test": 200, "https://other.test": 403} {
		r, w := httptest.NewRequest("POST", "/", nil), httptest.NewRecorder()
		r.Header.Set("Origin", origin)
		httpd.Origins{"https://shop.test"}.Protect(text("ok")).ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("origin %q: status %d, want %d", origin, w.Code, want)
		}
	}
}
