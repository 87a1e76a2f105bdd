package push

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	testSecret = "whsec_c2tlaW4gdGVzdCBzaWduaW5nIGtleSAx"
	testFile   = `webhooks:
  - name: hook
    url: http://user:hunter2@127.0.0.1:80/hunter2
    secret-file: secret
    queues: [q*, exact]
    topics: t, u
`
)

func load(t *testing.T, file, secret string) (Webhooks, error) {
	dir := t.TempDir()
	for name, text := range map[string]string{"webhooks.yaml": file, "secret": secret} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return Load(filepath.Join(dir, "webhooks.yaml"))
}

func TestOnlyListedQueuesAndTopicsMayPush(t *testing.T) {
	all, err := load(t, "\ufeff"+strings.ReplaceAll(testFile, "\n", "\r\n"), "\ufeff# current\r\n"+testSecret+" \r\n\r\n")
	if err != nil {
		t.Fatal(err)
	}
	for spec, allowed := range map[string]bool{
		"hook q t": true, "hook q/1 t u": true, "hook exact": true, " other secrets": true,
		"other q t": false, "hook aq t": false, "hook exactly t": false, "hook q t tt": false, "http://receiver q t": false,
	} {
		words := strings.Split(spec, " ")
		q := topology.Queue{Name: words[1], Topics: words[2:], QueueSettings: topology.QueueSettings{Push: words[0]}}
		if err := all.Check(&q); (err == nil) != allowed {
			t.Errorf("%s: %v", spec, err)
		}
	}
}

func TestMistakesAreNamedWithoutSecrets(t *testing.T) {
	edit := func(old, new string) string { return strings.Replace(testFile, old, new, 1) }
	for _, c := range []struct{ file, secret, want string }{
		{testFile, "", "holds no secret"},
		{testFile, "hunter2hunter2hunter2hunter2", "line 1 of"},
		{testFile, testSecret + "\nwhsec_hunter2", "line 2 of"},
		{edit("secret\n", "whsec_hunter2\n"), testSecret, "secret-file: must be the path"},
		{edit("secret-file", "secret"), testSecret, "line 4: unknown setting secret"},
		{edit("http://", ""), testSecret, "url: must be"},
		{edit(":80", ":x"), testSecret, "url: must be"},
		{edit("    topics: t, u\n", ""), testSecret, "topics: required"},
		{edit("[q*, exact]", `["*", "!q"]`), testSecret, `queues: "!q" must be a name`},
		{edit("[q*, exact]", "*"), testSecret, "in quotes"},
		{edit("    url", "\turl"), testSecret, "line 3: YAML allows no tabs"},
		{edit("url: ", "url:\u00a0"), testSecret, "line 3: YAML allows no"},
		{"webhooks: hunter2", testSecret, `line 1: expected "webhooks:"`},
		{testFile + "    timeout: 0s", testSecret, "timeout:"},
		{testFile + "    concurrency: 257", testSecret, "concurrency:"},
		{testFile + "    token-file: secret", testSecret, "token-file: the url has credentials too"},
		{edit("user:hunter2@", "") + "    token-file: hunter2", testSecret, "token-file: must be the path of a file with the token: no such file"},
		{edit("user:hunter2@", "") + "    token-file: secret", "# hunter2\n" + testSecret, "token-file: the file must hold only the token"},
		{testFile + "    ca-file: secret", testSecret, "ca-file:"},
		{testFile + strings.TrimPrefix(testFile, "webhooks:\n"), testSecret, "webhooks[1]: name: \"hook\" is used twice"},
		{testFile + "---\n" + testFile, testSecret, "several YAML documents"},
	} {
		if _, err := load(t, c.file, c.secret); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q for\n%s", err, c.want, c.file)
		}
	}
}

func TestRecordsCannotForgeOrBreakHeaders(t *testing.T) {
	r := recordbatch.Record{Key: []byte("a b\r\n€%"), Value: []byte{0xff}}
	for name, value := range map[string]string{
		"webhook-id": "x", "authorization": "x", "host": "x", "Skein-Topic": "x", "ce_a b": "x", "content-type": "a\r\nb: c",
		"ce_subject": `"é"`, "traceparent": "00-1-2-01",
	} {
		r.Headers = append(r.Headers, recordbatch.RecordHeader{Key: name, Value: []byte(value)})
	}
	var got strings.Builder
	m := newMessage(uuid.UUID{}, "t", &core.PartitionLease{}, &r, 2)
	m.inferContentType()
	if err := m.header.Write(&got); err != nil {
		t.Fatal(err)
	}
	const want = "Ce-Subject: %22%C3%A9%22\r\nContent-Type: application/octet-stream\r\nSkein-Deliveries: 2\r\nSkein-Job-Id: t:0:0:0\r\n" +
		"Skein-Key: a%20b%0D%0A%E2%82%AC%25\r\nSkein-Topic: t\r\nTraceparent: 00-1-2-01\r\nUser-Agent: Skein\r\n"
	if got.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &got, want)
	}
}

func TestSignature(t *testing.T) {
	h := http.Header{}
	sign(h, "msg_1", time.Unix(1700000000, 0), []byte(`{"a":1.10}`), [][]byte{[]byte("skein test signing key 1"), []byte("second")})
	const want = "v1,MDdg2zxW+64nyPPePuXa6QC8ZC7v4X6dmtHOBGG7CPo= v1,C9Zi3tduGJqr7eAFgBXFXARvJ+rtzlftcdJZu8U7RdQ=" // from Python's standardwebhooks
	if got := h.Get("Webhook-Signature"); got != want || h.Get("Webhook-Timestamp") != "1700000000" {
		t.Errorf("got %v, want the signatures %s", h, want)
	}
}
