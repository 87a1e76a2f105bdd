//go:build integration

package senders

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// account has the credentials of one principal. The zero account has none.
type account struct {
	token string
	key   *sqstest.Key
}

// startWithAccounts starts a broker on which three users may use all topics and groups. It also
// admits anonymous clients.
func startWithAccounts(t *testing.T, flags ...string) (*nodetest.Cluster, []account) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := nodetest.StartCluster(t, 1, append(flags, "--auth=optional", "--admin-password-file="+password)...)
	api := c.API(t)
	admin := []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:secret"))}
	var accounts []account
	for _, user := range []string{"a", "b", "c"} {
		api.Want(http.StatusNoContent, "PUT /v1/users/"+user, `{"password":"a long password"}`, admin...)
		for _, resource := range []string{"topic", "group"} {
			acl := fmt.Sprintf(`{"acls":[{"principal":"User:%s","resource":%q,"name":"*","operation":"all"}]}`, user, resource)
			api.Want(http.StatusNoContent, "POST /v1/acls", acl, admin...)
		}
		token := api.Want(http.StatusCreated, "POST /v1/tokens", fmt.Sprintf(`{"user":%q}`, user), admin...)
		key := api.Want(http.StatusCreated, "POST /v1/tokens", fmt.Sprintf(`{"user":%q,"sqs":true}`, user), admin...)
		accounts = append(accounts, account{
			token: nodetest.Decode[struct{ Secret string }](t, token).Secret,
			key:   nodetest.Decode[*sqstest.Key](t, key),
		})
	}
	return c, accounts
}
