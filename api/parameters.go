package api

import (
	"fmt"
	"path"
	"slices"
	"sync"

	"go.yaml.in/yaml/v3"
)

type parameter struct {
	Ref      string `yaml:"$ref"`
	Name, In string
}

type operation struct{ Parameters []parameter }

// QueryParameters returns the names of the query parameters of each operation in OpenAPI, keyed by
// "METHOD /path". Brokers warn about every other parameter, so the document cannot fall behind
// unnoticed. All callers share the result and must not modify it.
func QueryParameters() (map[string][]string, error) { return queryParameters() }

// Parsing allocates several megabytes, and `broker dev` runs several brokers in one process.
var queryParameters = sync.OnceValues(parseQueryParameters)

func parseQueryParameters() (map[string][]string, error) {
	var doc struct {
		Paths map[string]struct {
			Parameters                    []parameter
			Get, Put, Post, Patch, Delete *operation
		}
		Components struct{ Parameters map[string]parameter }
	}
	if err := yaml.Unmarshal(OpenAPI, &doc); err != nil {
		return nil, fmt.Errorf("parse the OpenAPI document: %w", err)
	}
	routes := map[string][]string{}
	for route, item := range doc.Paths {
		for method, op := range map[string]*operation{"GET": item.Get, "PUT": item.Put, "POST": item.Post, "PATCH": item.Patch, "DELETE": item.Delete} {
			if op == nil {
				continue
			}
			var names []string
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				if p.Ref != "" {
					p = doc.Components.Parameters[path.Base(p.Ref)]
				}
				if p.In == "query" {
					names = append(names, p.Name)
				}
			}
			routes[method+" "+route] = names
		}
	}
	return routes, nil
}
