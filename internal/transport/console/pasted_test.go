//go:build integration || console

package console_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// pastedForms returns text as chats, spreadsheets, terminals and word processors hand it on.
func pastedForms(text string) []string {
	forms := []string{strings.ReplaceAll(text, " ", "\u00a0"), strings.ReplaceAll(text, " ", "\u202f"), text[:1] + "\u00ad" + text[1:]}
	for _, around := range []string{"% ", "\t%", "%\r\n", "\ufeff%", "%\u200b", "\u200e%\u200e", "\u202a%\u202c", "%\u00a0", "\u3000%"} {
		forms = append(forms, strings.Replace(around, "%", text, 1))
	}
	return forms
}

func TestSearchReadsItsInputAsMeant(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Add("t", 0,
		client.Record{
			Key: []byte("order-7 é"), Value: []byte(`{"customer":{"id":7,"name":"Ann O'Neil"},"total":1000}`),
			Headers: []client.Header{{Name: "trace", Value: []byte("t4321")}},
		},
		client.Record{Key: []byte("order-8"), Value: []byte(`{"customer":{"id":8,"name":"Bob"},"total":20}`)})
	v := visit(t, b)
	search := func(field, text string) string { return "GET /ui/topic?topic=t&" + field + "=" + url.QueryEscape(text) }

	for field, texts := range map[string][]string{
		"key":    {"order-7 é", "“order-7 é”", `"order-7 é"`, "'order-7 é'", "`order-7 é`", "order‑7 e\u0301"},
		"q":      {"Ann O'Neil", "Ann O’Neil", "“Ann O’Neil”", "“name”: “Ann"},
		"header": {"trace: t4321", "trace : t4321", "trace = t4321", "trace:\tt4321", "trace\tt4321", `"trace": "t4321",`, "trace == “t4321”"},
		"field":  {"customer.id = 7", `customer.id = "7"`, `total > "199"`, `customer.id != "8"`, "customer.name = “Ann O’Neil”"},
	} {
		for _, text := range append(texts, pastedForms(texts[0])...) {
			if page := v.want(search(field, text), 200, "Found 1 in 2"); !strings.Contains(page, "1000") {
				t.Errorf("%s %q finds the wrong record", field, text)
			}
		}
	}
	for _, text := range []string{"customer.id=7;", "total > $199", "customer.id=7&&total=1000", "total > 1,000"} {
		v.want(search("field", text), 400, "the value must be one number")
	}
	v.want(search("field", "total > 01/02/2026"), 400, "a date must be a valid year-month-day")
	v.want(search("field", "total > 199EUR"), 400, "units are not supported")

	v.want(search("key", "order-8\u200b"), 200, `Read as: the key is "order-8\u200b" or "order-8".`)
	v.want(search("field", `total>"199"`), 200, "Read as: the field total is greater than 199, as a number or as text.")
	v.want(search("field", "Customer.id = 7"), 200, "None of the compared records has this field")
	v.want(search("field", "total > EUR199"), 200, "cannot be compared with this value")
	v.want("GET /ui/topics?q="+url.QueryEscape("\ufeff“t”"), 200, "topic=t")

	page := v.want("GET /ui/topic?topic=t&from=newest&key=order-8&tail=", 200, "data-next")
	if strings.Contains(page, "order-7") || !strings.Contains(page, "Bob") {
		t.Error("the live tail has dropped the form's key")
	}
}

func TestDateFindsAnAvroTimestampBehindAReference(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	register(b, "stamp", `{"type":"record","name":"Stamp","fields":[{"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}}]}`)
	v := visit(t, b)
	form := url.Values{
		"schema": {"t-value"}, "type": {"AVRO"}, "references": {`[{"name":"Stamp","subject":"stamp","version":1}]`},
		"text": {`{"type":"record","name":"Order","fields":[{"name":"placed","type":"Stamp"}]}`},
	}
	v.want("POST /ui/schemas/new confirmed=&"+form.Encode(), 200, "registered as version 1")
	v.want("GET /ui/schema?schema=t-value", 200, "schema=stamp")
	v.want("GET /ui/schemas/new?schema=t-value", 200, `"subject":"stamp"`)
	for _, at := range []string{"2026-01-30T23:00:00Z", "2026-01-31T09:00:00Z"} {
		v.want("POST /ui/topic/produce?topic=t as=schema&value="+url.QueryEscape(`{"placed":{"at":"`+at+`"}}`), 200, "Avro, schema 2")
	}
	for _, condition := range []string{"placed.at = 2026-01-31", "placed.at >= 2026-01-31 09:00", `placed.at < "2026-01-31"`} {
		v.want("GET /ui/topic?topic=t&field="+url.QueryEscape(condition), 200, "Found 1 in 2")
	}
}

func TestInvisibleCharactersOfAKeyAreMarked(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	b.Add("t", 0, client.Record{Key: []byte("<b>a b\u200b "), Value: []byte("1")})
	const marked = "&lt;b&gt;a b" + `<bdi class="invisible"><mark>U+200B</mark>` + "\u200b</bdi>" + `<bdi class="invisible"><mark>space</mark> </bdi>`
	for path, want := range map[string]int{"/ui/topic?topic=t": 2, "/ui/queue/jobs?queue=q": 1, "/ui/queue/job?queue=q&id=t:0:1": 1} {
		if _, page := v.get(path); strings.Count(page, marked) != want {
			t.Errorf("%s marks the key %d times, want %d", path, strings.Count(page, marked), want)
		}
	}
}
