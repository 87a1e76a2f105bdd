package main

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

//go:embed plan.yaml
var planFile string

// plan is the content of plan.yaml, which describes its fields.
type plan struct {
	Names      map[string]string
	Files      map[string]string
	Setup      []string
	Population []struct {
		Every   int
		InOrder bool `yaml:"inOrder"`
		Steps   []string
	}
	Finish      []string
	Temporary   map[string]struct{ Create, Remove []string }
	Recipes     map[string]recipe
	Calls       map[string]recipe
	NotMeasured map[string][]string `yaml:"notMeasured"`
}

// A recipe overrides what discover has derived for a row.
type recipe struct {
	Before []string
	Run    string
	After  []string
	Scope  scope
}

// scope says whether a row is a request about one object. Lists and commands may touch all objects.
type scope string

const (
	oneObject  scope = "one"
	allObjects scope = "all"
)

// limit returns the factor by which a row's CPU time may grow.
func (s scope) limit() float64 {
	if s == oneObject {
		return 1.5
	}
	return 12
}

// A row is one request or command.
type row struct {
	name string
	recipe
	skip string // why it cannot be measured
}

func readPlan() (*plan, error) {
	decoder := yaml.NewDecoder(strings.NewReader(planFile))
	decoder.KnownFields(true)
	var p plan
	if err := decoder.Decode(&p); err != nil {
		return nil, fmt.Errorf("plan.yaml: %w", err)
	}
	return &p, nil
}

// apply returns the discovered rows with their recipes, and the variants of those rows. Rows that use
// no temporary object come first, so that they do not pay for its removal.
func (p *plan) apply(discovered []row) []row {
	rows := map[string]row{}
	for _, r := range discovered {
		rows[r.name] = r
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(p.Recipes))) { // a variant before its row
		base, _, _ := strings.Cut(name, ", ")
		r, exists := rows[base]
		if !exists {
			rows[name] = row{name: name, skip: "only plan.yaml has it"}
			continue
		}
		rows[name] = r.with(name, p.Recipes[name])
	}
	for reason, names := range p.NotMeasured {
		for _, name := range names {
			rows[name] = row{name: name, skip: reason}
		}
	}

	var first, last []row
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if r := rows[name]; len(p.temporaryObjects(r)) == 0 {
			first = append(first, r)
		} else {
			last = append(last, r)
		}
	}
	return append(first, last...)
}

func (r row) with(name string, given recipe) row {
	r.name = name
	r.Before = given.Before
	r.After = given.After
	if given.Run != "" {
		r.Run = given.Run
		r.skip = ""
	}
	if given.Scope != "" {
		r.Scope = given.Scope
	}
	return r
}

// temporaryObjects returns the names of those that r uses.
func (p *plan) temporaryObjects(r row) (used []string) {
	steps := strings.Join(slices.Concat(r.Before, []string{r.Run}, r.After), " ")
	for _, name := range slices.Sorted(maps.Keys(p.Temporary)) {
		if strings.Contains(steps, "$"+name) {
			used = append(used, name)
		}
	}
	return used
}
