package api_test

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// accounts switches the session to a broker that requires authentication.
func (s *session) accounts() {
	file := filepath.Join(s.t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("hunter2"), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.url = nodetest.Start(s.t, "--auth=required", "--admin-password-file="+file).URL
	defer s.http.CloseIdleConnections()
	h := []string{"Content-Type", asJSON, "Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:hunter2"))}
	alice := []string{"Content-Type", asJSON, "Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("alice:hunter2"))}

	var token struct{ ID, Secret string }
	_, body := s.do(exchange{"POST /v1/tokens", "", h, `{"ttl":"7d"}`, 201, `"user":"admin"`})
	if err := json.Unmarshal([]byte(body), &token); err != nil {
		s.t.Fatal(err)
	}
	const put, remove, revoke = "PUT /v1/users/{user}", "DELETE /v1/users/{user}", "DELETE /v1/tokens/{id}"
	const acls = `{"acls":[{"principal":"alice","resource":"topic","name":"a","prefix":true,"operation":"read"}]}`
	imported := `{"user":"admin","secret":"` + token.Secret + `","expires":"` + time.Now().AddDate(1, 0, 0).Format(time.RFC3339) + `"}`
	for _, e := range []exchange{
		{"GET /v1/whoami", "", h, "", 200, "User:admin"},
		{"POST /v1/accounts/approve", "", h, "", 204, ""},
		{put, "/v1/users/alice", h, `{"password":"hunter2"}`, 204, ""},
		{put, "/v1/users/alice", h, `{"hunter2":""}`, 400, "password"},
		{put, "/v1/users/alice", h, `{}`, 400, "1 to 1024 bytes"},
		{put, "/v1/users/alice:hunter2", h, `{"password":"x"}`, 400, "user name"},
		{put, "/v1/users/admin", h, `{"password":"x"}`, 400, "reserved"},
		{put, "/v1/users/ANONYMOUS", h, `{"password":"x"}`, 400, "reserved"},
		{"GET /v1/users", "", h, "", 200, "alice"},
		{"POST /v1/tokens", "", alice, `{}`, 201, `"id":"own-`},
		{"POST /v1/tokens", "", alice, `{"ttl":"61m"}`, 403, "above 1h"},
		{"POST /v1/tokens", "", alice, `{"user":"admin","ttl":"1m"}`, 403, "alter"},
		{"POST /v1/tokens", "", h, `{"user":"alice","sqs":true}`, 201, `"sqs":true,"accessKeyId":"SK`},
		{"POST /v1/tokens", "", alice, `{"sqs":true}`, 403, "alter"},
		{"GET /v1/tokens", "", h, "", 200, `"sqs":true}`},
		{"POST /v1/tokens", "", h, `{"user":"bob"}`, 400, "does not exist"},
		{"POST /v1/tokens", "", h, `{"ttl":"0s"}`, 400, "positive"},
		{"POST /v1/tokens", "", h, `{"ttl":"3651d"}`, 400, "3650d"},
		{"POST /v1/tokens/import", "", h, imported, 200, `"id":"` + token.ID},
		{"POST /v1/tokens/import", "", h, strings.Replace(imported, "admin", "alice", 1), 409, "belongs to"},
		{"POST /v1/tokens/import", "", h, strings.Replace(imported, token.Secret, "hunter2", 1), 400, "tokens generate"},
		{"POST /v1/tokens/import", "", h, `{"expires":"hunter2"}`, 400, "RFC 3339"},
		{"POST /v1/tokens/import", "", alice, imported, 403, "alter"},
		{"GET /v1/tokens", "", h, "", 200, token.ID},
		{revoke, "/v1/tokens/" + token.Secret, h, "", 404, "token ID not found"},
		{revoke, "/v1/tokens/" + token.ID, h, "", 204, ""},
		{"POST /v1/acls", "", h, acls, 204, ""},
		{"POST /v1/acls", "", h, strings.Replace(acls, "prefix", "denny", 1), 400, "unknown field"},
		{"GET /v1/acls", "", h, "", 200, "User:alice"},
		{"PUT /v1/topics/{topic}", "/v1/topics/activity", h, "", 200, ""},
		{"POST /v1/tokens", "", alice, `{"topic":"activity","key":"ann"}`, 201, `"secret":"skein_feed_`},
		{"POST /v1/tokens", "", alice, `{"topic":"absent","key":"ann"}`, 404, "absent"},
		{"POST /v1/tokens", "", alice, `{"topic":"other","key":"ann"}`, 403, "needs read"},
		{"POST /v1/tokens", "", alice, `{"topic":"activity"}`, 400, "both topic and key"},
		{"POST /v1/tokens", "", alice, `{"key":"ann"}`, 400, "both topic and key"},
		{"POST /v1/tokens", "", alice, `{"topic":"","key":""}`, 400, "both topic and key"},
		{"POST /v1/tokens", "", alice, `{"topic":null,"key":null}`, 400, "both topic and key"},
		{"POST /v1/tokens", "", alice, `{"topic":"activity","key":7}`, 400, "as strings"},
		{"POST /v1/tokens", "", alice, `{"topic":"activity","key":"\ud800"}`, 400, "UTF-8"},
		{"POST /v1/tokens", "", h, `{"topic":"activity","key":"ann","ttl":"61m"}`, 400, "1s and 1h"},
		{"POST /v1/tokens", "", h, `{"topic":"activity","key":"ann","user":"alice"}`, 400, "only topic, key and ttl"},
		{"POST /v1/acls/remove", "", h, acls, 204, ""},
		{"PUT /v1/quotas", "", h, `{"principal":"alice","connections":3}`, 204, ""},
		{"PUT /v1/quotas", "", h, `{"principal":"alice","connections":-1}`, 400, "negative"},
		{"GET /v1/quotas", "", h, "", 200, `"connections":3`},
		{"PUT /v1/quotas", "", h, `{"principal":"alice"}`, 204, ""},
		{"GET /v1/quotas", "", h, "", 200, `"quotas":[]`},
		{remove, "/v1/users/alice", h, "", 204, ""},
		{remove, "/v1/users/alice", h, "", 404, "not found"},
	} {
		if _, body := s.do(e); strings.Contains(body, "hunter2") || strings.Contains(body, token.Secret) {
			s.t.Errorf("%s reveals a secret: %s", e.op, body)
		}
	}
}
