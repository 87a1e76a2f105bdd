package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func mustReadPlan(t *testing.T) *plan {
	t.Helper()
	p, err := readPlan()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func find(t *testing.T, rows []row, name string) row {
	t.Helper()
	i := slices.IndexFunc(rows, func(r row) bool { return r.name == name })
	if i < 0 {
		t.Fatalf("no row %q", name)
	}
	return rows[i]
}

func TestNewRouteJoins(t *testing.T) {
	p := mustReadPlan(t)
	rows, err := p.routesIn([]byte(`paths: {"/v1/queues/{queue}/new": {parameters: [], get: {}, delete: {}}, /v1/new: {get: {}}}`))
	if err != nil {
		t.Fatal(err)
	}
	rows = p.apply(rows)
	for name, want := range map[string]recipe{
		"GET /v1/queues/{queue}/new":    {Run: "GET /v1/queues/$queue/new", Scope: oneObject},
		"DELETE /v1/queues/{queue}/new": {Run: "DELETE /v1/queues/$spare_queue/new", Scope: oneObject},
		"GET /v1/new":                   {Run: "GET /v1/new", Scope: allObjects},
	} {
		if r := find(t, rows, name); r.Run != want.Run || r.Scope != want.Scope || r.skip != "" {
			t.Errorf("got %+v, want %+v", r, want)
		}
	}
}

func TestNewCommandJoins(t *testing.T) {
	p := mustReadPlan(t)
	for usage, want := range map[string]string{
		"[flags]\n":                          "broker new",
		"[GROUP] [flags]\n":                  "broker new",
		"QUEUE ID... [flags]\n":              "broker new $queue $id",
		"QUEUE --topic TOPIC [flags]\n":      "broker new $queue",
		"TOPIC... [flags]\n  -y, --yes skip": "broker new $spare_topic --yes",
	} {
		help := "Usage:\n  broker new " + usage + "\n  -b, --broker HOST:PORT"
		if r := p.commandRow("broker new", help); r.Run != want {
			t.Errorf("%q runs %q, want %q", usage, r.Run, want)
		}
	}
}

func TestRecipesNameExistingRoutes(t *testing.T) {
	document, err := os.ReadFile(filepath.Join("..", repository, "api/openapi.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	p := mustReadPlan(t)
	rows, err := p.routesIn(document)
	if err != nil {
		t.Fatal(err)
	}
	for name := range p.Recipes {
		method, _, _ := strings.Cut(name, " ")
		if slices.Contains(httpMethods, method) {
			route, _, _ := strings.Cut(name, ", ")
			find(t, rows, route)
		}
	}
}

func TestStreamIsReadUpToTheExpectedText(t *testing.T) {
	const events = "event: position\ndata: {}\n\ndata: needle\n\ndata: later\n\n"
	if line, err := readUntil(strings.NewReader(events), "needle"); err != nil || string(line) != "data: needle\n" {
		t.Errorf("got %q, %v", line, err)
	}
	if _, err := readUntil(strings.NewReader(events), "absent"); err == nil {
		t.Error("a stream that ends without the text is no error")
	}
}

func TestRareBurstsAreNotSubtractedFromShortRows(t *testing.T) {
	var trace idleTrace
	for ms := range time.Duration(1000) {
		bursts := ms / 100
		trace = append(trace, reading{ms * time.Millisecond, bursts * 5 * time.Millisecond})
	}
	if got := trace.during(2 * time.Millisecond); got != 0 {
		t.Errorf("a short period has %v", got)
	}
	if got := trace.during(300 * time.Millisecond); got != 15*time.Millisecond {
		t.Errorf("a long period has %v, want 15ms", got)
	}
}

func TestReportHasEveryRowWorstFirst(t *testing.T) {
	grown := func(name string, s scope, growth time.Duration) result {
		r := result{row: row{name: name, recipe: recipe{Scope: s}}}
		r.costs[0].cpu = time.Millisecond
		r.costs[1].cpu = growth * time.Millisecond
		return r
	}
	var out strings.Builder
	err := report(&out, []result{{row: row{name: "broken"}, failure: errors.New("404")}, grown("list", allObjects, 10), grown("get", oneObject, 3)})
	if err != nil {
		t.Fatal(err)
	}
	rest := out.String()
	for _, want := range []string{"2 rows, of which 1 exceed", "get\n", "list\n", "Not measured:\n", "broken: 404\n"} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, &out)
		}
	}
}
