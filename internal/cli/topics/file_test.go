package topics

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
)

func TestTopicsFile(t *testing.T) {
	const two = "topics:\n- name: a\n---\n---\ntopics:\n- name: b\n"
	powerShell := "\xff\xfe" // UTF-16LE with a byte order mark and CRLF
	for _, r := range strings.ReplaceAll(two, "\n", "\r\n") {
		powerShell += string(r) + "\x00"
	}
	for text, want := range map[string]string{
		two:                                      "[{a 0 map[]} {b 0 map[]}] <nil>",
		"topics:\n\t- name: a":                   "line 2 is indented with a tab",
		"topics:\u00a0[]":                        "line 1 contains a non-breaking space",
		"```yaml\n" + two:                        "line 1 is a Markdown code fence",
		powerShell:                               "[{a 0 map[]} {b 0 map[]}] <nil>",
		two + "---\n" + two:                      "topic a is defined twice",
		two + "---\nname: c":                     `stdin:8: unknown key "name"; expected one of topics`,
		`topics: [{name: a, partitions: 3.7}]`:   `partitions: invalid value "3.7"`,
		`topics: [{name: a, partitions: "012"}]`: "[{a 12 map[]}] <nil>",
		`topics: [{name: a, config: {segmentBytes: &s 1Mi, retentionBytes: *s}}]`: "map[retentionBytes:1048576 segmentBytes:1048576]",

		"---\n":                                 "[] <nil>",
		"topics: [{name: a, partitions: 0x10}]": "[{a 16 map[]}] <nil>",
		"topics: a":                             "[{a 0 map[]}] <nil>",
		"topics: [a, {name: b}]":                "[{a 0 map[]} {b 0 map[]}] <nil>",
		"topics: none":                          "must be a list",
		"topics:\n  -a":                         "must be a list",
		"topics: {a: {partitions: 3}}":          `as in "- name: NAME"`,
		"topics:":                               "[] <nil>",
		`topics: ""`:                            "stdin:1: topics: has no value",
		"topics: [{name: a, config: }]":         "[{a 0 map[]}] <nil>",
		"topics: [{name: a, partitions: }]":     "[{a 0 map[]}] <nil>",
		"topics: [{name: a}, null]":             "[{a 0 map[]}] <nil>",
		"topics:\n-\n- name: a":                 "[{a 0 map[]}] <nil>",

		"topics: [{name: a, replicationFactor: 3}]":           "[{a 0 map[]}] <nil>",
		"topics: [{name: a, replicationFactor: 1}]":           "every partition has three replicas",
		"topics: [{name: a, retention: 7d}]":                  `retention: must be indented under "config"`,
		"topics: [{name: a, config: {retention: 1y}}]":        "map[retentionMs:31536000000]}] <nil>",
		"topics: [{name: a, config: {retention: 1.5 years}}]": "map[retentionMs:47304000000]}] <nil>",
		"topics: [{name: a, config: {retention: 6 months}}]":  "write days",
		"topics: [{name: a, config: {RETENTION_MS: 5}}]":      "map[retentionMs:5]}] <nil>",
		"topics: [{name: a, config: {Retention: 5}}]":         "use a number and a unit",
		"topics: [{name: a, config: {retention: 0y}}]":        "must be greater than 0",
		"topics: [{name: a, config: {retention: }}]":          "stdin:1: retention: has no value",
		"topics: [{name: a, config: {retention: null}}]":      "map[retentionMs:<nil>]}] <nil>",
	} {
		if got := fmt.Sprint(readTopicsFiles(&command.Env{In: strings.NewReader(text), Err: io.Discard}, []string{"-"})); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
