package apply

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/cli/command"
)

func parse(text string) (*config, error) {
	return readConfig(&command.Env{In: strings.NewReader(text)}, []string{"-"})
}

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
	manual := string(read("docs/apply.md"))
	for _, section := range sections {
		m := newMapping("-", &yaml.Node{Kind: yaml.MappingNode})
		section.parse(&config{defined: map[object]position{}}, m)
		var want []string
		for _, key := range slices.Sorted(slices.Values(m.known)) {
			want = append(want, strings.Replace(key, "passwordFile", "passwordSecret", 1))
			if !strings.Contains(manual, "`"+key+"`") {
				t.Errorf("docs/apply.md lacks the key %s of %s", key, section.key)
			}
		}
		got := slices.Sorted(maps.Keys(values.Properties["apply"].Properties[section.key].Items.Properties))
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the chart's %s have the keys %q, want %q", section.key, got, want)
		}
	}
}
