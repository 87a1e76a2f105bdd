//go:build integration

package truth

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// facts are the statements of a response, such as "billing lag" = "222".
type facts map[string]string

// unknown is the value of a fact that the response marks as unknown or incomplete.
const unknown = "?"

// set records a fact, whose key is the given words.
func (f facts) set(fact any, key ...any) {
	line := fmt.Sprintln(key...)
	f[line[:len(line)-1]] = fmt.Sprint(fact)
}

// unless returns fact, or unknown if the response has marked it so.
func unless(isMarked bool, fact any) any {
	if isMarked {
		return unknown
	}
	return fact
}

// probe is one request, and the facts that its response must state.
type probe struct {
	route string // the pattern that it covers
	name  string
	read  func(*nodetest.Cluster, *nodetest.Broker) reading
	want  facts

	isSharded bool // each broker reports only a part of the facts
	isDerived bool // another probe reads the same source
}

// reading is what one broker has responded.
type reading struct {
	facts facts
	// admission is how the response says that facts may be missing. It does not excuse a wrong one.
	admission string
	failure   string // a response that is neither a result nor an admission
}

// compare returns the first wrong statement, and the first fact that the response admits to lack.
func (r reading) compare(want facts) (mistake, gap string) {
	if r.failure != "" {
		return r.failure, ""
	}
	for _, key := range slices.Sorted(maps.Keys(r.facts)) {
		truth, exists := want[key]
		switch fact := r.facts[key]; {
		case fact == unknown:
			gap = key + " is unknown"
		case !exists:
			return fmt.Sprintf("invents %s = %s", key, fact), ""
		case fact != truth:
			return fmt.Sprintf("%s is %s, want %s", key, fact, truth), ""
		}
	}
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if _, isStated := r.facts[key]; !isStated && r.admission == "" {
			return "silently omits " + key, ""
		}
	}
	if r.admission != "" {
		return "", r.admission
	}
	return "", gap
}

// fetch sends a GET request. Unless it returns a body, the reading is final.
func fetch(c *nodetest.Cluster, url string) (body string, r reading) {
	r.facts = facts{}
	response, err := c.HTTP.Get(url)
	if err != nil {
		r.admission = "no response"
		return "", r
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch status := response.StatusCode; {
	case err != nil:
		r.admission = "no response"
	case status == http.StatusOK:
		r.admission = response.Header.Get("Skein-Warning")
		return string(text), r
	case status == http.StatusServiceUnavailable, status == http.StatusGatewayTimeout, status == http.StatusTooManyRequests:
		r.admission = fmt.Sprintf("status %d: %.200s", status, text)
	default:
		r.failure = fmt.Sprintf("status %d: %.200s", status, parse(string(text)).get("detail").text())
	}
	return "", r
}

// jsonProbe reads a route of the API. extract adds the facts of a response.
func jsonProbe(route, path string, want facts, extract func(value, facts)) probe {
	read := func(c *nodetest.Cluster, b *nodetest.Broker) reading {
		body, r := fetch(c, b.URL+path)
		if body == "" {
			return r
		}
		v := parse(body)
		if v.get("incomplete").isTrue() {
			r.admission = "incomplete"
		}
		extract(v, r.facts)
		return r
	}
	return probe{route: route, name: "GET " + path, read: read, want: want}
}

// present returns the facts of a list that has the given names.
func present(names ...string) facts {
	f := facts{}
	for _, name := range names {
		f[name] = "present"
	}
	return f
}

// names extracts the items of a list, or their field. An empty path is the response itself.
func names(path, field string) func(value, facts) {
	return func(v value, f facts) {
		for _, item := range v.get(path).list() {
			f[item.get(field).text()] = "present"
		}
	}
}

// fields extracts the fields that want has. A response that is incomplete as a whole has none.
func fields(want facts) func(value, facts) {
	return func(v value, f facts) {
		isMarked := v.get("incomplete").isTrue() || v.get("unreportedPartitions").number() > 0
		for path := range want {
			f.set(unless(isMarked, v.get(path).text()), path)
		}
	}
}

func fieldProbe(route, path string, want facts) probe {
	return jsonProbe(route, path, want, fields(want))
}

func derived(probes []probe) []probe {
	for i := range probes {
		probes[i].isDerived = true
	}
	return probes
}
