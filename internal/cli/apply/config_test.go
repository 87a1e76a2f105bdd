package apply

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
)

func parse(text string) (*config, error) {
	return readConfig(&command.Env{In: strings.NewReader(text), Err: io.Discard, Getenv: noVariables}, []string{"-"})
}

func noVariables(string) string { return "" }

func mustParse(t *testing.T, text string) *config {
	t.Helper()
	cfg, err := parse(text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return cfg
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	const plain = "topics:\n- {name: 007, config: {segmentBytes: 1048576}}\nquotas:\n- {principal: no, fetchRate: 1048576}\n"
	crlf := strings.ReplaceAll(plain, "\n", "\r\n")
	for name, text := range map[string]string{
		"plain":      plain,
		"Notepad":    "\ufeff" + crlf,
		"PowerShell": "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
		"documents":  "---\n# none\n---\n" + strings.Replace(plain, "quotas", "---\nusers:\nquotas", 1) + "...\n",
		"Helm":       strings.ReplaceAll(plain, "1048576", "1.048576e+06"),
		"units":      strings.ReplaceAll(plain, "1048576", `"1 MiB"`),
		"anchors":    "topics: [{name: 007, config: {segmentBytes: &n 1Mi}}]\nquotas: [{<<: {fetchRate: *n}, principal: no}]",
		"JSON": `{
			"topics": [{"name": "007", "config": {"segmentBytes": 1048576}}],
			"quotas": [{"principal": "user:no", "fetchRate": "1MiB/s"}]}`,
	} {
		cfg := mustParse(t, text)
		got := fmt.Sprint(cfg.topics[0].definition, cfg.quotas[0].limits)
		if want := "{007 0 map[segmentBytes:1048576]} {User:no 0 1048576 0 false}"; got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestGeneratedJSON(t *testing.T) {
	cfg := mustParse(t, `{"queues": [{"name": "\ud83d\ude00 a\/b \\ \"", "maxDeliveries": 30.0}]}`)
	q := cfg.queues[0]
	if q.Name != `😀 a/b \ "` || q.settings["maxDeliveries"] != 30 {
		t.Errorf("got %q with %v", q.Name, q.settings)
	}
}

func TestMistakesNameTheirLine(t *testing.T) {
	const (
		schedule = "schedules:\n- name: s\n  topic: t\n"
		acl      = "acls:\n- principal: a\n  topics: [t]\n"
	)
	for _, c := range [][2]string{
		{"# nothing\n---\n", "the file is empty"},
		{"topics: name: a", "invalid YAML: line 1: mapping values"},
		{"topics:\n  - name: a\n  - name: b\n   partitions: 3\n  - name: c\n", "line 4: did not find expected '-' indicator"},
		{"topics: []\n---\ntopics:\n  - name: a\n\n queues: []", "line 6: did not find expected key"},
		{"// exported\n{\"topics\": []}", "line 1 is a comment, which must start with #"},
		{"topics:\n\t- name: a", "line 2 is indented with a tab"},
		{"topics: []\n# caf\xe9", "line 2 has a control character or invalid UTF-8"},
		{"topics: []\ntopics: []", `line 2: mapping key "topics" already defined at line 1`},
		{"topics: []\nqueue:\n- name: a", `stdin:2: unknown key "queue"; expected one of topics, queues,`},
		{"queues:\n  name: a", "stdin:1: queues: must be a list"},
		{"queues:\n- a", "stdin:2: expected a mapping"},
		{"queues:\n- nmae: a", `stdin:2: unknown key "nmae"`},
		{"queues:\n- name: a\n  lease: 30", "stdin:3: lease: "},
		{"queues:\n- name: a\n---\nqueues:\n- name: a", "stdin:5: queue a is already defined at stdin:2"},
		{"topics:\n- name: a\n  partitions: 3.7", "stdin:3: partitions: invalid value"},
		{"topics:\n- name: a\n  config:\n    retention: long", "stdin:4: retention: "},
		{"quotas:\n- principal: a\n- principal: User:a", "stdin:3: quota User:a is already defined"},
		{"users:\n- name: a\n  password: b", `stdin:3: unknown key "password"; expected one of name, passwordFile`},
		{"users:\n- name: a\n  passwordFile: missing.txt", "stdin:3: passwordFile: open missing.txt"},
		{"users:\n- name: a\n  passwordFile: config_test.go", "stdin:3: passwordFile: invalid password"},
		{"users:\n- name: admin", "stdin:2: name: invalid user name"},
		{schedule + "  every: 1h", "stdin:2: value is required"},
		{schedule + "  cron: 0 25 * * *", "stdin:2: invalid cron"},
		{schedule + "  cron: */5 * * * *", "line 4 has a value that starts with * or @"},
		{schedule + "  every: 1h\n  value: {zip: 01234}", "stdin:5: value: 01234 on line 5 is not a JSON number"},
		{schedule + "  every: 1h\n  value: &a [*a]", "contains itself"},
		{schedule + "  every: 1h\n  value: {task:digest}", `value: "task:digest" on line 5 has no value; put a space after the colon`},
		{"queues: [{name:a}]", `stdin:1: unknown key "name:a"; put a space after the colon`},
		{"topics: [{name: a, config: {retention:7d}}]", "retention:7d: has no value; put a space after the colon"},
		{"topics:\n- name: {{ name }}", "line 2: a key must be a single value"},
		{"topics:\n- name: a\n  <<:", "line 3: the value of << must be a mapping"},
		{"queues:\n- name: a\n  topics: a, b", "stdin:3: topics: must be a list, such as [a, b]"},
		{"queues: [{name: a, filter: None}]", "filter: write [None] to require a header of that name"},
		{"queues: {a: {lease: 1m}}", `queues: must be a list; start each entry with a dash and a space, as in "- name: NAME"`},
		{"apply: {}\ntopics: [a]", `stdin:2: topics: must be indented under "apply"`},
		{acl, "stdin:2: use either operations or"},
		{acl + "  consumer: true", "stdin:2: consumer needs topics and groups (or queues)"},
		{acl + "  producer: true\n  deny:", "stdin:5: deny: has no value"},
		{acl + "  producer: true\n  host: example", "stdin:2: invalid host"},
	} {
		_, err := parse(c[0])
		if err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%q: got %v, want %q", c[0], err, c[1])
		}
	}
}

func TestScheduleValuesKeepTheirText(t *testing.T) {
	for written, want := range map[string]string{
		`1.10`:       `1.10`,
		`""`:         ``,
		`'{"a": 1}'`: `{"a": 1}`,
		`{id: 123456789012345678901, day: 2026-01-01, list: [no, True, ~, 1.10, "<é>"]}`: `{"day":"2026-01-01","id":123456789012345678901,"list":["no",true,null,1.10,"<é>"]}`,
	} {
		got := mustParse(t, "schedules: [{name: s, topic: t, every: 1h, value: "+written+"}]").schedules[0].Value
		if got == nil || string(got) != want {
			t.Errorf("%s: got %q, want %q", written, got, want)
		}
	}
}

func TestChartAndManualHaveEveryKey(t *testing.T) {
	type schema struct {
		Properties map[string]*schema
		Items      *schema
	}
	read := func(path string) []byte {
		text, err := os.ReadFile("../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var values schema
	if err := json.Unmarshal(read("deploy/helm/skein/values.schema.json"), &values); err != nil {
		t.Fatal(err)
	}
	manual := string(read("docs/deploy/apply.md"))
	for _, section := range sections {
		m := yamlfile.NewMapping("-", &yaml.Node{Kind: yaml.MappingNode})
		section.parse(&config{defined: map[object]yamlfile.Position{}}, m)
		var want []string
		for _, key := range slices.Sorted(slices.Values(m.Known())) {
			if key == "secretFile" {
				want = append(want, "secret", "sqs")
			} else {
				want = append(want, strings.Replace(key, "passwordFile", "passwordSecret", 1))
			}
			if !strings.Contains(manual, "`"+key+"`") {
				t.Errorf("docs/deploy/apply.md lacks the key %s of %s", key, section.key)
			}
		}
		got := slices.Sorted(maps.Keys(values.Properties["apply"].Properties[section.key].Items.Properties))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the chart's %s have the keys %q, want %q", section.key, got, want)
		}
	}
}

func TestSingleValueIsAList(t *testing.T) {
	cfg := mustParse(t, "queues: [{name: q, topics: emails, filter: type=mail}]\nacls: [{principal: a, operations: read, topics: '*'}]")
	got := fmt.Sprint(cfg.queues[0].topics, cfg.queues[0].settings, " ", formatACL(cfg.acls[0].acls[0]))
	if want := "[emails] map[filter:[type=mail]] allow read on topic *"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRepetitionGivesAShortError(t *testing.T) {
	schedule := func(aliases int) string {
		list := "&a " + strings.Repeat("x", 50_000) + strings.Repeat(", *a", aliases)
		return "schedules:\n- {name: s, topic: t, every: 1h, value: [" + list + "]}"
	}
	doubling := "queues:\n- &q0 {name: q}\n"
	for i := range 64 {
		doubling += fmt.Sprintf("- &q%d {<<: [*q%d, *q%[2]d]}\n", i+1, i)
	}
	for name, c := range map[string][2]string{
		"no dashes":          {"topics:\n" + strings.Repeat("  name: a\n", 500), `line 3: mapping key "name" already defined at line 2`},
		"before bad syntax":  {strings.Repeat("a: b\n", 60_000) + "[", `line 2: mapping key "a" already defined at line 1`},
		"many mistakes":      {"queues:\n" + strings.Repeat("- name:\n", 500), "and 450 more"},
		"aliases in a value": {schedule(100), "stdin:2: value: the record is too large; a schedule may have a record of 65536 bytes"},
		"more aliases":       {schedule(2000), "line 2: *a is repeated too often"},
		"nested merges":      {doubling, "may expand to at most 64MiB"},
	} {
		_, err := parse(c[0])
		if err == nil || !strings.Contains(err.Error(), c[1]) || len(err.Error()) > 5000 {
			t.Errorf("%s: got %.500v, want %q", name, err, c[1])
		}
	}
}

func TestRepeatedACLsCountOnce(t *testing.T) {
	cfg := mustParse(t, "acls: [&e {principal: a, operations: [&o read, *o], topics: [&t t, *t]}, *e]")
	if got := cfg.acls[0].acls; len(got) != 1 {
		t.Errorf("got %v, want one ACL", got)
	}
}

func TestLargeFileMayBeCutAnywhere(t *testing.T) {
	const head = "queues:\n- <<:\n"
	comment := "#" + strings.Repeat("x", 256<<10-len(head)-2) + "\n"
	mustParse(t, comment+head+"    name: q\n")
}

func TestOwnKeysAndEarlierMergesWin(t *testing.T) {
	cfg := mustParse(t, "schedules: [{name: s, topic: t, every: 1h, value: {<<: [{a: 1, b: 1}, {b: 2, <<: {c: 3}}], a: 0}}]")
	if got, want := string(cfg.schedules[0].Value), `{"a":0,"b":1,"c":3}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
