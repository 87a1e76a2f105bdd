package console

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/search"
)

const pageSize = 50

// list is one page of a table.
type list[T any] struct {
	Rows               []T
	First, Last, Total int    // row numbers, from 1
	Previous, Next     string // URLs, or empty
}

// paginate selects the requested page, or the nearest one if the list has shrunk.
func paginate[T any](r *request, rows []T) list[T] {
	n, _ := strconv.Atoi(r.Get("page"))
	n = max(1, min(n, (len(rows)+pageSize-1)/pageSize))
	from, to := (n-1)*pageSize, min(n*pageSize, len(rows))
	l := list[T]{Rows: rows[from:to], First: from + 1, Last: to, Total: len(rows)}
	if from > 0 {
		l.Previous = r.With("page", n-1)
	}
	if to < len(rows) {
		l.Next = r.With("page", n+1)
	}
	return l
}

// searched returns a page of the entries with a name that matches the search text.
func searched[T any](r *request, all []T, names func(T) []string) list[T] {
	return paginate(r, slices.DeleteFunc(slices.Clone(all), func(entry T) bool { return !r.matches(names(entry)...) }))
}

// showList shows the searched entries of a list that needs no further data.
func showList[T any](r *request, all func(context.Context, core.Caller) ([]T, error), names func(T) []string) (any, error) {
	entries, err := all(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	return searched(r, entries, names), nil
}

// matches reports whether any name contains the search text, ignoring case. A link to the entries of one
// name sets "only" instead, which must equal it.
func (r *request) matches(names ...string) bool {
	if only := r.Get("only"); only != "" {
		return slices.Contains(names, only)
	}
	if strings.TrimSpace(r.Get("q")) == "" {
		return len(names) > 0
	}
	if r.readings == nil {
		r.readings = search.Readings(strings.ToLower(strings.TrimSpace(r.Get("q"))))
	}
	for _, name := range names {
		name = strings.ToLower(name)
		if slices.ContainsFunc(r.readings, func(text string) bool { return strings.Contains(name, text) }) {
			return true
		}
	}
	return false
}
