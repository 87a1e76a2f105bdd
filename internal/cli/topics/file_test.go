package topics

import (
	"fmt"
	"strings"
	"testing"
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
		two + "---\nname: c":                     `line 8: field name not found; expected "topics"`,
		`topics: [{name: a, partitions: 3.7}]`:   `invalid partitions "3.7"`,
		`topics: [{name: a, partitions: "012"}]`: "[{a 12 map[]}] <nil>",
		`topics: [{name: a, config: {segmentBytes: &s 1Mi, retentionBytes: *s}}]`: "map[retentionBytes:1048576 segmentBytes:1048576]",
	} {
		if got := fmt.Sprint(parseTopics([]byte(text))); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
