package apply

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
)

// blanks are what an unset variable leaves after "key:".
var blanks = []string{"", "  ", " # unset", ` ""`, ` ''`, ` " "`, " |", " >-", " &anchor"}

// The blanks that some keys accept.
var (
	nothing   = []string{"", "  ", " # unset", " &anchor"}
	emptyText = []string{` ""`, ` ''`}
	anyText   = []string{` ""`, ` ''`, ` " "`}

	accepted = map[string][]string{
		"topics.config":          nothing,
		"topics.partitions":      nothing,
		"queues.topics":          nothing,
		"queues.deadLetterTopic": emptyText,
		"queues.maxRate":         emptyText,
		"queues.push":            emptyText,
		"schedules.cron":         emptyText,
		"schedules.timeZone":     emptyText,
		"schedules.headers":      nothing,
		"schedules.key":          anyText,
		"schedules.value":        anyText,
	}
)

func wantNoValue(t *testing.T, text string, line int) {
	t.Helper()
	_, err := parse(text)
	want := regexp.MustCompile(fmt.Sprintf(`(stdin:%d:|line %[1]d) .*has no value`, line))
	if err == nil || !want.MatchString(err.Error()) {
		t.Errorf("%q: got %v, want %s", text, err, want)
	}
}

func TestEveryKeyNeedsAValue(t *testing.T) {
	valid := map[string][]string{
		"topics":    {"name: a"},
		"queues":    {"name: a"},
		"schedules": {"name: a", "topic: t", "cron: '@daily'", "value: v"},
		"users":     {"name: a", "passwordFile: missing.txt"},
		"tokens":    {"user: a", "secretFile: missing.txt", "expires: 2030-01-01"},
		"acls":      {"principal: a", "producer: true", "topics: [t]"},
		"quotas":    {"principal: a"},
	}
	for _, section := range sections {
		m := yamlfile.NewMapping("-", &yaml.Node{Kind: yaml.MappingNode})
		section.parse(&config{defined: map[object]yamlfile.Position{}}, m)
		for _, blank := range blanks {
			if !slices.Contains(nothing, blank) {
				wantNoValue(t, section.key+":"+blank+"\n", 1)
			}
			wantNoValue(t, section.key+":\n-"+blank+"\n", 2)
			for _, key := range m.Known() {
				if slices.Contains(accepted[section.key+"."+key], blank) {
					continue
				}
				// The valid entry is merged, so that the blank key replaces one of its own.
				entry := "{" + strings.Join(valid[section.key], ", ") + "}"
				wantNoValue(t, fmt.Sprintf("%s:\n- <<: %s\n  %s:%s\n", section.key, entry, key, blank), 3)
			}
		}
	}
}

func TestNestedKeysNeedAValue(t *testing.T) {
	const schedule = "schedules:\n- {name: s, topic: t, every: 1h,\n"
	for _, blank := range blanks {
		wantNoValue(t, "topics:\n- name: a\n  config:\n    retention:"+blank+"\n", 4)
		wantNoValue(t, "topics:\n- name: a\n  config:\n    <<:\n      retention:"+blank+"\n", 5)
		wantNoValue(t, "queues:\n- name: a\n  filter:\n  -"+blank+"\n", 3)
	}
	wantNoValue(t, schedule+"  value: &empty ''}\nqueues: [{name: q, lease: *empty}]", 4)
	wantNoValue(t, schedule+"  value: {a: {b: }}}", 3)
	wantNoValue(t, schedule+"  value: v, headers: {a: }}", 3)
	wantNoValue(t, "schedules:\n- name: s\n  topic: t\n  every: 1h\n  value:\n  - a\n  -\n", 7)
	wantNoValue(t, `{"queues": [{"name": "q", "from": ""}]}`, 1)
	wantNoValue(t, "replicas: 3\napply:\n", 2)
}

func TestMeaningfulBlanksOnlyWarn(t *testing.T) {
	const schedule = "schedules: [{name: s, topic: t, value: v, "
	for _, c := range []struct{ text, sameAs, warning string }{
		{"topics:", "topics: []", "topics has no entries"},
		{"users:\n# - name: a", "users: []", "users has no entries"},
		{"topics: [{name: a, config: }]", "topics: [a]", "config has no entries"},
		{"topics: [{name: a, partitions: }]", "topics: [a]", "partitions has no value"},
		{schedule + "every: 1h, headers: }]", schedule + "every: 1h}]", "headers has no entries"},
		{"queues: [{name: q, topics: }]", "queues: [{name: q}]", "topics has no entries"},
		{`queues: [{name: q, deadLetterTopic: ""}]`, "queues: [{name: q, deadLetterTopic: none}]", `deadLetterTopic is "", which means none`},
		{`queues: [{name: q, push: ''}]`, "queues: [{name: q, push: none}]", `push is ""`},
		{schedule + `every: 1h, key: ""}]`, schedule + "every: 1h}]", `key is ""`},
		{schedule + `every: 1h, cron: ""}]`, schedule + "every: 1h}]", `cron is ""`},
		{schedule + `cron: "@daily", timeZone: ""}]`, schedule + `cron: "@daily"}]`, `timeZone is "", which means UTC`},
	} {
		var stderr strings.Builder
		got, err := readConfig(&command.Env{In: strings.NewReader(c.text), Err: &stderr, Getenv: noVariables}, []string{"-"})
		if err != nil {
			t.Errorf("%q: %v", c.text, err)
			continue
		}
		want := mustParse(t, c.sameAs)
		if fmt.Sprint(got.topics, got.queues, got.schedules) != fmt.Sprint(want.topics, want.queues, want.schedules) {
			t.Errorf("%q: got %v, want %v", c.text, got, want)
		}
		if !strings.Contains(stderr.String(), "stdin:1: "+c.warning) {
			t.Errorf("%q: printed %q, want %q", c.text, stderr.String(), c.warning)
		}
	}
}

func TestEmptyRateIsUnlimited(t *testing.T) {
	q := mustParse(t, `queues: [{name: q, maxRate: ""}]`).queues[0]
	if got, want := fmt.Sprintf("%q", q.settings), `map["maxRate":""]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRecordKeyMayBeASpace(t *testing.T) {
	s := mustParse(t, `schedules: [{name: s, topic: t, value: v, every: 1h, key: " "}]`).schedules[0]
	if string(s.Key) != " " {
		t.Errorf("got the key %q, want a space", s.Key)
	}
}

func TestWrittenNullsReset(t *testing.T) {
	for _, reset := range []string{"default", "null", "~", "NULL", "!!null ''"} {
		cfg := mustParse(t, fmt.Sprintf("topics: [{name: a, config: {retention: %s}}]\nqueues: [{name: q, maxRate: %[1]s, filter: %[1]s}]", reset))
		got := fmt.Sprint(cfg.topics[0].definition, cfg.queues[0].settings)
		if want := "{a 0 map[retentionMs:<nil>]} map[filter:[] maxRate:<nil>]"; got != want {
			t.Errorf("%s: got %s, want %s", reset, got, want)
		}
	}
	mustParse(t, "topics: [{name: a, partitions: null, config: null}]\nqueues: null")
	mustParse(t, `schedules: [{name: s, topic: t, every: 1h, value: {a: "", b: null}, headers: {a: ""}}]`)
}

func TestCommaInAnACLNameWarns(t *testing.T) {
	for names, want := range map[string]bool{`groups: ["g1, g2"]`: true, `queues: ["g1, g2"]`: true, "groups: [g1, g2]": false} {
		var stderr strings.Builder
		text := "acls: [{principal: shop, operations: [read], " + names + "}]"
		_, err := readConfig(&command.Env{In: strings.NewReader(text), Err: &stderr, Getenv: noVariables}, []string{"-"})
		if err != nil || strings.Contains(stderr.String(), `stdin:1: "g1, g2" is one name`) != want {
			t.Errorf("%s: got %v and %q, want a warning: %t", names, err, stderr.String(), want)
		}
	}
}
