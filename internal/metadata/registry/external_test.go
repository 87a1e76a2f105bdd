package registry

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

func TestExternal(t *testing.T) {
	const version = `{"subject":"a/b","version":2,"id":7,"schema":"\"int\""}`
	const guids = "/schemas/guids/00000000-0000-0000-0000-00000000000"
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch r.URL.EscapedPath() {
		case "/subjects":
			fmt.Fprint(w, `["secret","a/b","a/gone"]`)
		case "/subjects/a%2Fb/versions":
			fmt.Fprint(w, "[2]")
		case "/subjects/a%2Fb/versions/latest", "/subjects/a%2Fb/versions/2", "/schemas/ids/7", guids + "1", guids + "2":
			fmt.Fprint(w, version)
		case "/schemas/ids/7/versions":
			fmt.Fprint(w, `[{"subject":"a/b","version":2}]`)
		case guids + "1/ids":
			fmt.Fprint(w, `[{"context":".other","id":3},{"context":".","id":7}]`)
		case guids + "2/ids":
			fmt.Fprint(w, `[{"context":".other","id":7}]`)
		case "/schemas/ids/8":
			fmt.Fprint(w, `{"schema":"[\"X\"]","references":[{"name":"X","subject":":.other:x","version":1}]}`)
		case "/subjects/:.other:x/versions/1":
			fmt.Fprint(w, `{"subject":":.other:x","id":7,"schema":"{\"type\":\"fixed\",\"name\":\"X\",\"size\":1}"}`)
		case "/config":
			fmt.Fprint(w, `{"compatibilityLevel":"FULL"}`)
		case "/schemas/ids/1":
			http.Redirect(w, r, "/schemas/ids/7", http.StatusFound)
		case "/schemas/ids/2":
			http.NotFound(w, r)
		case "/schemas/ids/3":
			fmt.Fprint(w, "<html>")
		default:
			http.Error(w, `{"error_code":40401,"message":"absent"}`, http.StatusNotFound)
		}
	}))
	defer server.Close()
	client, err := remote.New(remote.Config{URL: server.URL + "/"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	policy := &core.Policy{ACLs: []core.ACL{{Principal: "User:x", Resource: core.ResourceSubject, Name: "a/", Prefix: true, Operation: core.OpRead}}}
	s := New(Config{External: client, Access: access.New(access.Config{Policy: func() (*core.Policy, error) { return policy, nil }})})
	ctx, caller := t.Context(), core.Caller{Principal: "User:x"}

	if list, err := s.Schemas().ListSchemas(ctx, caller); err != nil || len(list) != 1 || list[0].Type != "AVRO" || requests.Load() != 3 {
		t.Errorf("listed %+v with %d requests: %v", list, requests.Load(), err)
	}
	if info, err := s.Schemas().DescribeSubject(ctx, caller, "a/b"); err != nil || info.Compatibility != "FULL" || len(info.Versions) != 1 {
		t.Errorf("described %+v: %v", info, err)
	}
	if _, err := s.Schemas().DescribeSubject(ctx, caller, "secret"); !errors.Is(err, topology.ErrForbidden) {
		t.Errorf("a subject without an ACL: %v", err)
	}
	for subject, want := range map[string]error{"a/b": nil, "other": topology.ErrNotFound} {
		if _, err := s.Cache().InSubject(ctx, subject, 7); !errors.Is(err, want) {
			t.Errorf("schema 7 in %s: %v", subject, err)
		}
	}
	if _, err := s.Cache().Find(ctx, schema.Ref{ID: 8}); err != nil {
		t.Errorf("a reference to another context: %v", err)
	} else if got, err := s.Cache().Find(ctx, schema.Ref{ID: 7}); err != nil || got.Schema.Text() != `"int"` {
		t.Errorf("the other context's schema 7 replaced that of the default one: %v", err)
	}
	for last, want := range map[byte]error{1: nil, 2: topology.ErrInvalid, 3: topology.ErrNotFound} {
		if got, err := s.Cache().Find(ctx, schema.Ref{GUID: [16]byte{15: last}}); !errors.Is(err, want) || err == nil && got.ID != 7 {
			t.Errorf("GUID %d: got schema %d and %v, want %v", last, got.ID, err, want)
		}
	}
	for id, want := range map[int32]error{1: topology.ErrUnavailable, 2: topology.ErrUnavailable, 3: topology.ErrUnavailable, 4: topology.ErrNotFound} {
		if _, err := s.Cache().Find(ctx, schema.Ref{ID: id}); !errors.Is(err, want) {
			t.Errorf("schema %d: got %v, want %v", id, err, want)
		}
	}
}
