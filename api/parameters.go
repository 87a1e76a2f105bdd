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

// Parameters has the names that each operation in OpenAPI takes, keyed by "METHOD /path".
type Parameters struct{ Query, Headers map[string][]string }

// RouteParameters returns the parameters in OpenAPI. Brokers reject all others, so the document cannot
// fall behind unnoticed. All callers share the result and must not modify it.
func RouteParameters() (Parameters, error) { return routeParameters() }

// Parsing allocates several megabytes, and `broker dev` runs several brokers in one process.
var routeParameters = sync.OnceValues(parseParameters)

func parseParameters() (Parameters, error) {
	var doc struct {
		Paths map[string]struct {
			Parameters                    []parameter
			Get, Put, Post, Patch, Delete *operation
		}
		Components struct{ Parameters map[string]parameter }
	}
	if err := yaml.Unmarshal(OpenAPI, &doc); err != nil {
		return Parameters{}, fmt.Errorf("parse the OpenAPI document: %w", err)
	}
	routes := Parameters{Query: map[string][]string{}, Headers: map[string][]string{}}
	for route, item := range doc.Paths {
		for method, op := range map[string]*operation{"GET": item.Get, "PUT": item.Put, "POST": item.Post, "PATCH": item.Patch, "DELETE": item.Delete} {
			if op == nil {
				continue
			}
			names := map[string][]string{} // by location
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				if p.Ref != "" {
					p = doc.Components.Parameters[path.Base(p.Ref)]
				}
				names[p.In] = append(names[p.In], p.Name)
			}
			routes.Query[method+" "+route] = names["query"]
			routes.Headers[method+" "+route] = names["header"]
		}
	}
	return routes, nil
}
