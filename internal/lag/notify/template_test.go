package notify

import (
	"encoding/json"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

func sample() *Message {
	return &Message{Incident: "i-1", Start: time.UnixMilli(1_700_000_000_000), Extras: map[string]string{"team": "a&b"}, Group: &lag.GroupStatus{
		Cluster: "c", Group: "g", Status: lag.Err, Lag: 70, Complete: 0.5, Partitions: []lag.PartitionStatus{
			{Topic: "t", Status: lag.OK},
			{Topic: "t", Partition: 1, Status: lag.Stop, Lag: 50, Window: []lag.Slot{{Offset: 1, Time: 1_700_000_000_000, Lag: 50}, {Offset: 2, Lag: lag.Unknown}}},
			{Topic: "u", Partition: 2, Status: lag.Warn, Lag: 20},
		},
	}}
}

func TestMessages(t *testing.T) {
	for text, want := range map[string]string{
		`{{.Cluster}}/{{.Group}} {{.ID}} {{.Extras.team}} {{.Extras.none}}`:                                              "c/g i-1 a&b <no value>",
		`{{if eq .Result.Status 3}}{{.Result.Status}}{{else}}no{{end}} {{.Result.Status.String}}`:                        "ERR ERR",
		`{{range $i, $p := .Result.Partitions}}{{if $i}}, {{end}}{{$p.Topic}}/{{.Partition}}={{.CurrentLag}}{{end}}`:     "t/1=50, u/2=20",
		`{{with index .Result.Partitions 0}}{{.Start.Lag}} {{.Start.Lag.Value}} {{if .End.Lag}}x{{else}}-{{end}}{{end}}`: "50 50 -",
		`{{range .Result.Partitions}}{{.End.Offset}} {{.End.Lag.Value}}, {{end}}`:                                        "2 <no value>, <no value> <no value>, ",
		`{{range $s, $t := topicsbystatus .Result.Partitions}}{{$s}}:{{range $t}}{{.}}{{end}} {{end}}`:                   "STOP:t WARN:u ",
		`{{$c := partitioncounts .Result.Partitions}}{{$c.stop}}{{$c.warn}}{{$c.stall}}{{$c.unknown}}`:                   "1100",
		`{{maxlag .Result.Maxlag}} {{add 1 2}} {{minus 5 1}} {{multiply 3 .Result.TotalLag}} {{divide 7 2}}`:             "50 3 4 210 3",
		`{{formattimestamp 1700000000000 "2006"}} {{jsonencoder .Result.Maxlag.Topic}}`:                                  `2023 "t"`,
		`{{.Group | urlquery | printf "%s-%s" "a"}} {{len .Result.Partitions}} {{and 1 0}} {{or 0 .Group}}`:              "a-g 2 0 g",
		`{{.Start.UTC.Format "Jan 02, 2006"}} {{"2006" | .Start.UTC.Format}} {{with .Start.Unix}}{{.}}{{end}}`:           "Nov 14, 2023 2023 1700000000",
		`{{range .Result.Partitions}}{{if eq .Topic "u"}}{{break}}{{end}}{{.Topic}}{{end}}`:                              "t",
	} {
		tmpl, err := ParseTemplate("x", text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, err := execute(tmpl); err != nil || got != want {
			t.Errorf("%s\ngives %q, %v\nwant  %q", text, got, err, want)
		}
	}
	for _, text := range []string{`{{.Nothing}}`, `{{divide 1 0}}`, `{{range 3.5}}{{end}}`, `{{lt "a" 1}}`, `{{.Start.Format}}`, `{{print .Start.Format}}`, `{{.Group 1}}`, `{{range 2000}}{{printf "%1000d" .}}{{end}}`} {
		tmpl, err := ParseTemplate("x", text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := execute(tmpl); err == nil {
			t.Errorf("%s gives %q", text, got)
		}
	}
	for _, text := range []string{`{{`, `{{nothing 1}}`} {
		if _, err := ParseTemplate("x", text); err == nil {
			t.Errorf("%s is taken", text)
		}
	}
	var partitions []map[string]any
	tmpl, _ := ParseTemplate("x", `{{jsonencoder .Result.Partitions}}`)
	text, err := execute(tmpl)
	if err != nil || json.Unmarshal([]byte(text), &partitions) != nil || partitions[0]["current_lag"] != 50.0 {
		t.Errorf("%s, %v", text, err)
	}
}

func execute(t *Template) (string, error) {
	out, err := t.render(sample())
	return out.plain(), err
}

// The overridden built-in functions agree with text/template on plain Go values, which Burrow uses.
func TestLikeTheStandardLibrary(t *testing.T) {
	m := messageFor(`a <b> "c"`)
	data := map[string]any{"Group": m.Group.Group, "Start": m.Start, "Extras": m.Extras}
	for _, text := range []string{
		`{{html .Group}} {{js .Group}} {{urlquery .Group 1 "&"}} {{slice .Group 1 4}} {{len .Group}}`,
		`{{define "a"}}{{.Group}}{{end}}{{template "a" .}}{{block "b" 1}}{{.}}{{end}}{{range 3}}{{.}}{{end}}`,
		`{{.Start.UnixNano}} {{.Start.Weekday}} {{.Start.Add 1000000000}} {{printf "%02d %.1f" .Start.Month 2.0}}`,
		`{{index .Extras "none"}} {{eq (index .Extras "none") ""}} {{index .Extras "team" 1}} {{.Extras.none}}`,
		`{{printf "%-12s|%.3s|%q|%x" .Group .Group .Group .Group}} {{print .Group 1 2}}`,
		`{{eq .Group "z" .Group}} {{ne 1 2}} {{lt .Group "b"}} {{ge 2 2}} {{eq true false}}`,
	} {
		var want strings.Builder
		if err := template.Must(template.New("x").Parse(text)).Execute(&want, data); err != nil {
			t.Fatal(err)
		}
		if got, err := parsed(t, text).render(m); err != nil || got.plain() != want.String() {
			t.Errorf("%s\ngot  %q, %v\nwant %q", text, got, err, want.String())
		}
	}
}

// text/template's own functions would reject these.
func TestLenientFunctions(t *testing.T) {
	for text, want := range map[string]string{
		`{{lt .Result.Complete 1}} {{gt .Result.TotalLag 0.5}} {{divide .Result.Seconds 60}}`: "true true 0",
		`{{eq .Result.Status "ERR"}} {{ne "ERR" .Result.Status}} {{eq .Result.Status "OK"}}`:  "true false false",
		`{{with index .Result.Partitions 9}}x{{end}}{{(index .Result.Partitions 9).Topic}}`:   "<no value>",
		`{{len (topicsbystatus .Result.Partitions).STALL}} {{maxlag nil}} {{eq .Id 1}}`:       "0 0 false",
		`{{.Result.Maxlag.End}}`: `{"Lag":null,"ObservedTimestamp":0,"Offset":2,"Timestamp":0}`,
	} {
		if got, err := execute(parsed(t, text)); err != nil || got != want {
			t.Errorf("%s\ngot  %q, %v\nwant %q", text, got, err, want)
		}
	}
}

// FuzzTemplate checks that no group name changes the structure of a JSON body.
func FuzzTemplate(f *testing.F) {
	for _, name := range awkwardNames {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		out, err := parsed(t, `["{{.Group}}",{{jsonencoder .Group}}]`).render(messageFor(name))
		var got []string
		if body := out.body(""); err == nil && (json.Unmarshal([]byte(body), &got) != nil || len(got) != 2) {
			t.Errorf("%q produced %s", name, body)
		}
	})
}
