//go:build integration || console

package console_test

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var (
	textNode = regexp.MustCompile(`<(\w*)([^>]*)>([^<]*)`)
	cellName = regexp.MustCompile(`data-label="(.*?)"`)
	allClear = regexp.MustCompile(`Healthy|Current|Active|Search complete|\b(No|None|Nothing)\b|\b(has|have) no\b`)
	zero     = regexp.MustCompile(`^0( |$)|[,:] 0 `)
	limited  = regexp.MustCompile(`that you may|that could be checked`)
)

// claims counts the texts of a page which say that something is healthy, zero or absent. A figure is
// named by its heading. A text that limits itself to what the user may see claims nothing.
func claims(page string) map[string]int {
	found := map[string]int{}
	heading := ""
	_, main, _ := strings.Cut(page, "<main")
	for _, node := range textNode.FindAllStringSubmatch(main, -1) {
		tag, attributes := node[1], node[2]
		text := strings.Join(strings.Fields(html.UnescapeString(node[3])), " ")
		if tag == "dt" || tag == "h2" {
			heading = text
		} else if name := cellName.FindStringSubmatch(attributes); name != nil {
			heading = name[1]
		}
		if zero.MatchString(text) {
			found[heading+": "+text]++
		} else if allClear.MatchString(text) && !limited.MatchString(text) {
			found[text]++
		}
	}
	return found
}

func (v *visitor) get(path string) (status int, body string) {
	v.t.Helper()
	resp, err := v.Get(v.base + path)
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		v.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// leaveOpen writes a record to topic t in a Kafka transaction that does not end.
func leaveOpen(t *testing.T, b *nodetest.Broker, value string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	kafka, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.KafkaAddr), kgo.TransactionalID("tx"), kgo.TransactionTimeout(10*time.Minute))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Close)
	if err := kafka.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := kafka.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return kafka
}

// startTroubled returns a secured broker on which everything that can need attention does.
func startTroubled(t *testing.T) (b *nodetest.Broker, admin *visitor, publicURL string) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	b = nodetest.Start(t, "--auth=required", "--admin-password-file="+file, "--lag-refresh=100ms", "--lag-stop-least=1s", "--lag-stop-most=1s")
	publicURL = b.URL
	b.URL = strings.Replace(b.URL, "//", "//admin:secret@", 1)
	admin = visit(t, b)
	b.Create("t", 1)
	b.Create("idle", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t","idle"],"retryDelay":"1h"}`, nil)
	b.Do("PUT /v1/schedules/s", `{"topic":"t","value":"payload","every":"1h"}`, nil)
	b.Do("POST /v1/schedules/s/run", "", nil)
	work(t, b, 1, "nack?dead=true&reason=broken")
	for range 4 {
		b.Do("POST /v1/topic/t/messages", `"payload"`, nil)
	}
	work(t, b, 1, "nack?reason=busy")
	work(t, b, 1, "ack?")
	for _, topic := range []string{"t", "idle"} {
		b.Do("POST /v1/groups/g/seek", fmt.Sprintf(`{"topic":%q,"to":"earliest"}`, topic), nil)
	}
	register(b, "t-value", orderSchema)
	leaveOpen(t, b, "pending", kgo.SASL(scram.Auth{User: "admin", Pass: "secret"}.AsSha256Mechanism()))
	admin.await("/ui/group?group=g", "Stopped")
	admin.await("/ui/queue?queue=q", "Stopped")
	admin.await("/ui/groups", "Stopped")
	admin.await("/ui/queues", "Stopped")
	admin.await("/ui/queue/dead-letters?queue=q", "broken")
	return b, admin, publicURL
}

// objectPage returns the URL of a page for the objects of startTroubled, with a suffix on their names.
// It returns "" for a page that is not about one object.
func objectPage(path, suffix string) string {
	section, _, _ := strings.Cut(strings.TrimPrefix(path, "/ui/"), "/")
	query := map[string]string{
		"topic": "partition=0&offset=0&topic=t", "group": "group=g", "queue": "id=t:0:0&queue=q", "schema": "schema=t-value",
	}[section]
	if query == "" {
		return ""
	}
	return path + "?" + query + suffix
}

// A user who lacks permissions may see less than admin, but never better news.
func TestNoPageClaimsWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	b, admin, publicURL := startTroubled(t)
	users := map[string][]string{"nobody": nil}
	for resource, operations := range map[string]string{
		"cluster":          "describe describe-configs create alter alter-configs",
		"topic":            "describe describe-configs read write create delete alter alter-configs",
		"group":            "describe describe-configs read delete alter alter-configs",
		"subject":          "describe read write delete alter",
		"transactional-id": "describe write",
		"schedule":         "write",
	} {
		for operation := range strings.FieldsSeq(operations) {
			users[resource+"-"+operation] = []string{resource + " * " + operation}
		}
	}
	users["sees-only-the-idle-topic"] = []string{"group * describe", "topic idle read"}
	users["reads-only-the-idle-topic"] = []string{"group * read", "topic * describe", "topic idle read"}

	truth := map[string]map[string]int{}
	for _, path := range console.PagePaths() {
		url := cmp.Or(objectPage(path, ""), path)
		_, page := admin.get(url)
		truth[url] = claims(page)
	}
	for user, grants := range users {
		b.Do("PUT /v1/users/"+user, `{"password":"pw"}`, nil)
		for _, grant := range grants {
			acl := strings.Fields(grant)
			if acl[0] == "cluster" {
				acl[1] = ""
			}
			b.Do("POST /v1/acls", fmt.Sprintf(`{"acls":[{"principal":%q,"resource":%q,"name":%q,"operation":%q}]}`, user, acl[0], acl[1], acl[2]), nil)
		}
		v := visit(t, b)
		v.base = publicURL
		v.want("POST /ui/sign-in user="+user+"&password=pw", 200, "User:"+user)
		for url, known := range truth {
			status, page := v.get(url)
			if status >= http.StatusInternalServerError {
				t.Errorf("%s: %s has the status %d", user, url, status)
			}
			for claim, n := range claims(page) {
				if n <= known[claim] {
					continue
				}
				// Some claims come true with time: rates fall to 0, and an idle worker is forgotten.
				if _, current := admin.get(url); n > claims(current)[claim] {
					t.Errorf("%s: %s claims %q, which admin is not told", user, url, claim)
				}
			}
		}
	}

	t.Run("API", func(t *testing.T) {
		v := visit(t, b)
		v.base = strings.Replace(publicURL, "//", "//group-describe:pw@", 1)
		for path, admission := range map[string]string{
			"/v1/groups": `"lagUnknown":true`, "/v1/groups/g": `"omitsTopics":true`,
			"/v1/groups/g/lag": `"status":"UNKNOWN"`, "/v1/groups/q/lag": `"status":"UNKNOWN"`,
			"/v1/queues": `"incomplete":true`, "/v1/queues/q": `"incomplete":true`,
			"/v3/kafka/skein/consumer/g": `"incomplete":true`, "/v3/kafka/skein/consumer/g/status": `"status":"UNKNOWN"`,
		} {
			v.want("GET "+path, 200, admission)
		}
		v.want("GET /v1/queues/q/activity", 403, "needs describe on a topic")
		v.want("GET /v1/queues/q/records", 403, "needs describe on a topic")
	})
	t.Run("missing objects", func(t *testing.T) {
		for _, path := range console.PagePaths() {
			url := objectPage(path, "-missing")
			if url == "" {
				continue
			}
			if _, page := admin.get(url); len(claims(page)) > 0 {
				t.Errorf("%s claims %v", url, claims(page))
			}
		}
	})
	t.Run("overview", func(t *testing.T) {
		visit(t, b).want("GET /ui/", 200, "its jobs are failing")
	})
}
