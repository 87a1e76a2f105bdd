package notify

import (
	"bytes"
	"encoding/json"
	"io"
	"mime"
	"mime/quotedprintable"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/url"
	"strings"
	"testing"
	"time"
)

var awkwardNames = []string{
	`say "hi" \ bye`, "a&b=c#d?e/f+g%20", "nl\nContent-Type: text/html\n\nx", "<b>größe</b>",
	"Content-Type: text/html", "=?utf-8?q?other?=", strings.Repeat("long", 300),
}

func messageFor(group string) *Message {
	m := sample()
	m.Group.Group = group
	return m
}

func TestNamesStayTextInWebhooks(t *testing.T) {
	type request struct {
		url  *url.URL
		body []byte
	}
	requests := make(chan request, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- request{r.URL, body}
	}))
	defer server.Close()
	h := &HTTP{Client: server.Client(), Open: Call{
		Method: http.MethodPost,
		URL:    parsed(t, `{{.Extras.base}}/{{printf "%s/%s" .Cluster .Group}}?g={{.Group}}&g={{urlquery .Group}}`),
		Body: parsed(t, `["{{.Group}}", "{{.Result.Group}}", {{jsonencoder .Group}}, {{printf "%q" .Group}},
			{{printf "\"%s\"" .Group}}, {{print .Group | jsonencoder}}, {{print .Group | printf "%q"}}]`),
	}}
	for _, name := range awkwardNames {
		m := messageFor(name)
		m.Extras["base"] = server.URL
		if err := h.Send(t.Context(), m, false); err != nil {
			t.Fatalf("%q: %v", name, err)
		}
		r := <-requests
		var got []string
		if err := json.Unmarshal(r.body, &got); err != nil {
			t.Fatalf("%s: %v", r.body, err)
		}
		got = append(append(got, r.url.Query()["g"]...), strings.TrimPrefix(r.url.Path, "/c/"))
		if len(got) != 10 || strings.Count(r.url.EscapedPath(), "/") != 2 {
			t.Errorf("%q changed the structure of %s", name, r.url)
		}
		for i := range got {
			if got[i] != name {
				t.Errorf("value %d is %q, want %q", i, got[i], name)
			}
		}
	}
}

func TestBodyEscaping(t *testing.T) {
	for _, c := range []struct{ contentType, text, want string }{
		{"text/html", `<b>{{.Group}}</b>{{html .Group}}`, `<b>&lt;&#34;\</b>&lt;&#34;\`},
		{"application/x-www-form-urlencoded", `a=1&g={{.Group}}`, `a=1&g=%3C%22%5C`},
		{"application/json", `{"g":"{{html .Group}}"}`, `{"g":"&lt;&#34;\\"}`},
		{"application/json", `[ERR] {{.Group}}`, `[ERR] <"\`},
		{"text/plain", `{{len .Group}} {{eq (print .Group) "<\"\\"}} {{slice .Group 1 2}}`, `3 true "`},
	} {
		out, err := parsed(t, c.text).render(messageFor(`<"\`))
		if got := out.body(c.contentType); err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.text, got, err, c.want)
		}
	}
}

func TestNamesStayTextInMail(t *testing.T) {
	for _, name := range awkwardNames {
		text, err := parsed(t, "Subject: {{.Group}} lags\n{{.Group}}").render(messageFor(name))
		if err != nil {
			t.Fatal(err)
		}
		letter, err := (&Mail{From: "a@example.org"}).letter(text, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		m, err := mail.ReadMessage(bytes.NewReader(letter))
		if err != nil {
			t.Fatal(err)
		}
		subject, _ := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		body, _ := io.ReadAll(quotedprintable.NewReader(m.Body))
		if subject != strings.ReplaceAll(name, "\n", " ")+" lags" || string(body) != strings.ReplaceAll(name, "\n", "\r\n") ||
			m.Header.Get("Content-Type") != "text/plain; charset=utf-8" {
			t.Errorf("%q produced:\n%s", name, letter)
		}
		for line := range bytes.Lines(letter) {
			if len(line) > 1000 {
				t.Errorf("a line of %d bytes exceeds SMTP's limit", len(line))
			}
		}
	}
}

func TestErrorsOmitURLSecrets(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Query().Get("do") {
		case "abort":
			panic(http.ErrAbortHandler)
		case "redirect":
			w.Header().Set("Location", "/SECRET/%zz")
			w.WriteHeader(http.StatusFound)
		default:
			http.Error(w, "cannot POST "+r.RequestURI, http.StatusForbidden)
		}
	}))
	defer server.Close()
	base := "http://SECRET:SECRET@" + server.Listener.Addr().String() + "/SECRET"
	for suffix, want := range map[string]string{
		"?key=SECRET": "403", "?do=abort": server.URL, "?do=redirect": "Location", "/%zz": "invalid", `{{add "SECRET" 1}}`: "number",
	} {
		h := &HTTP{Client: server.Client(), Open: Call{http.MethodPost, parsed(t, base+suffix), parsed(t, "")}}
		err := h.Send(t.Context(), sample(), false)
		if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q and no secret", suffix, err, want)
		}
	}
}
