package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"
)

// discover returns a row for everything that the broker serves, with a first guess at how to run it.
func discover(ctx context.Context, c *cluster) (all []row, _ error) {
	sources := map[string]func(context.Context, *cluster) ([]row, error){
		"routes": routes, "commands": commands, "console pages": pages, "Kafka requests": kafkaRequests, "SQS operations": sqsOperations,
		"library calls": libraryCalls,
	}
	for kind, source := range sources {
		rows, err := source(ctx, c)
		if err != nil {
			return nil, fmt.Errorf("list the %s: %w", kind, err)
		}
		if len(rows) == 0 {
			return nil, fmt.Errorf("found no %s", kind)
		}
		all = append(all, rows...)
	}
	return all, nil
}

// argument returns the placeholder for a parameter. A request that may change its object gets a spare one.
func (p *plan) argument(parameter string, changes bool) string {
	spare := "spare_" + parameter
	if _, exists := p.Temporary[spare]; exists && changes {
		return "$" + spare
	}
	return "$" + parameter
}

// routes reads the broker's own copy of api/openapi.yaml.
func routes(ctx context.Context, c *cluster) ([]row, error) {
	document, err := c.execute(ctx, "GET /v1/openapi.yaml")
	if err != nil {
		return nil, err
	}
	return c.plan.routesIn(document)
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

func (p *plan) routesIn(document []byte) (rows []row, _ error) {
	var api struct{ Paths map[string]map[string]any }
	if err := yaml.Unmarshal(document, &api); err != nil {
		return nil, err
	}
	for path, item := range api.Paths {
		for key := range item {
			method := strings.ToUpper(key)
			if !slices.Contains(httpMethods, method) {
				continue
			}
			changes := method != http.MethodGet
			target := pathParameter.ReplaceAllStringFunc(path, func(parameter string) string {
				return p.argument(strings.Trim(parameter, "{}"), changes)
			})
			r := row{name: method + " " + path, recipe: recipe{Run: method + " " + target, Scope: allObjects}}
			if changes || target != path {
				r.Scope = oneObject
			}
			rows = append(rows, r)
		}
	}
	return rows, nil
}

var (
	subcommandLine    = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +[A-Z]`)
	requiredArguments = regexp.MustCompile(`^Usage:\n  broker[a-z -]*?((?: [A-Z]+(?:\.\.\.)?)*)(?: [-[{].*)?\n`)
)

// commands walks the help of the broker's binary.
func commands(ctx context.Context, c *cluster) ([]row, error) {
	var rows []row
	for pending := []string{"broker"}; len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		output, err := c.execute(ctx, name+" --help")
		if err != nil {
			return nil, err
		}
		help := string(output[max(0, strings.Index(string(output), "Usage:\n")):])
		if !strings.Contains(help, name+" [command]\n") {
			rows = append(rows, c.plan.commandRow(name, help))
			continue
		}
		for _, match := range subcommandLine.FindAllStringSubmatch(help, -1) {
			pending = append(pending, name+" "+match[1])
		}
	}
	return rows, nil
}

// commandRow takes a command's arguments from its help, which begins with the usage.
func (p *plan) commandRow(name, help string) row {
	if !strings.Contains(help, " --broker ") {
		return row{name: name, skip: "it calls no broker"}
	}
	r := row{name: name, recipe: recipe{Run: name, Scope: allObjects}}
	changes := strings.Contains(help, " --yes ")
	if match := requiredArguments.FindStringSubmatch(help); match != nil {
		for argument := range strings.FieldsSeq(match[1]) {
			r.Run += " " + p.argument(strings.ToLower(strings.TrimSuffix(argument, "...")), changes)
		}
	}
	if changes {
		r.Run += " --yes"
	}
	return r
}

// pages reads the console's source, because links lead to some pages only in rare states.
func pages(context.Context, *cluster) (rows []row, _ error) {
	paths, err := findInSource("internal/transport/console", `"(?:GET )?(/ui[a-z/-]*)"`)
	for _, path := range paths {
		r := row{name: "page " + path, recipe: recipe{Run: "GET " + path, Scope: allObjects}}
		section, _, _ := strings.Cut(strings.TrimPrefix(path, "/ui/"), "/")
		if slices.Contains([]string{"topic", "group", "queue"}, section) {
			r.Run += fmt.Sprintf("?%s=$%s", section, section)
			r.Scope = oneObject
		}
		if !strings.HasSuffix(path, "/") { // otherwise it is a prefix
			rows = append(rows, r)
		}
	}
	return rows, err
}

// kafkaRequests asks the broker. An empty request would succeed without any work, so each needs a recipe.
func kafkaRequests(ctx context.Context, c *cluster) (rows []row, _ error) {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.kafka)
	if err != nil {
		return nil, err
	}
	for _, api := range versions.ApiKeys {
		rows = append(rows, row{name: "kafka " + kmsg.NameForKey(api.ApiKey), recipe: recipe{Scope: oneObject}, skip: "plan.yaml has no recipe"})
	}
	return rows, nil
}

// sqsOperations reads the source, because SQS has no request that lists its operations.
func sqsOperations(context.Context, *cluster) (rows []row, _ error) {
	operations, err := findInSource("internal/transport/sqs", `"(\w+)": +\{serve:`)
	for _, operation := range operations {
		name := "sqs " + operation
		rows = append(rows, row{name: name, recipe: recipe{Run: name + ` {"QueueUrl":"$sqs_url/$sqs_queue"}`, Scope: oneObject}})
	}
	return rows, err
}

// findInSource returns the distinct matches of the pattern's group in a package of the checkout.
func findInSource(dir, pattern string) (found []string, _ error) {
	files, err := filepath.Glob(filepath.Join(repository, dir, "*.go"))
	if err != nil {
		return nil, err
	}
	expression := regexp.MustCompile(pattern)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, match := range expression.FindAllSubmatch(source, -1) {
			found = append(found, string(match[1]))
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}
