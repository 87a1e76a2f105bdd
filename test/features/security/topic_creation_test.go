//go:build cluster

package security

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestTopicCreationStaysWithinTheACLs(t *testing.T) {
	t.Parallel()
	const port = harness.AdminPort
	b := harness.Start(t, harness.Options{Security: harness.NewSecurity(t)})
	b.CreateTopic(t, "orders", 1, "")
	b.CreateTopic(t, "secret", 1, `{"retentionMs":123456789}`)
	addAccount(t, b, "alice")
	b.Must(t, 204, "POST", port, "/v1/acls", `{"acls":[
		{"principal":"alice","resource":"cluster","operation":"create"},
		{"principal":"alice","resource":"topic","name":"orders","operation":"read"},
		{"principal":"alice","resource":"group","name":"*","operation":"read"},
		{"principal":"alice","resource":"topic","name":"dlq.denied","operation":"all","deny":true}]}`)
	asAlice := func(t *testing.T, status int, request, body string) harness.Response {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		return b.Must(t, status, method, port, path, body, asAccount("alice")...)
	}

	t.Run("create reveals nothing about an existing topic", func(t *testing.T) {
		asAlice(t, 200, "PUT /v1/topics/new", "")
		asAlice(t, 403, "PUT /v1/topics/secret", "")
		for _, settings := range []string{"", `,"partitions":3`, `,"config":{"retentionMs":123456789}`, `,"config":{"retentionMs":60000}`} {
			if body := asAlice(t, 409, "POST /v1/topics", `{"name":"secret"`+settings+`}`).Body; !strings.Contains(body, `already exists"`) {
				t.Errorf("%s: %s", settings, body)
			}
		}
	})

	t.Run("dead letters", func(t *testing.T) {
		b.MustProduce(t, "orders", "", "1")
		for _, group := range []string{"denied", "permitted"} {
			b.Must(t, 200, "PATCH", port, "/v1/groups/"+group+"/config", `{"maxDeliveries":1}`)
			consumer := "?consumerId=" + group
			asAlice(t, 200, "PUT /v1/consumer/register"+consumer+"&group="+group+"&topic=orders&onNewGroup=earliest", "")
			id := asAlice(t, 200, "POST /v1/consumer/poll"+consumer+"&wait=20s", "").Header.Get("Skein-Poll-Id")
			asAlice(t, 204, "POST /v1/consumer/nack"+consumer+"&ack="+id, "")
		}
		harness.Eventually(t, accountsTimeout, "one letter is written and one is stuck", func() bool {
			r, _ := b.Do("GET", port, "/v1/topics/dlq.permitted", nil)
			return r.Status == 200 && strings.Contains(b.Must(t, 200, "GET", port, "/v1/groups/denied", "").Body, "an ACL denies create")
		})
		b.Must(t, 404, "GET", port, "/v1/topics/dlq.denied", "")
	})
}
