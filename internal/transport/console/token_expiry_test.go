//go:build integration || console

package console_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestTokenIsNamedBeforeAndAfterItExpires(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := nodetest.StartCluster(t, 1, "--auth=optional", "--admin-password-file="+file)
		api := c.API(t)
		admin := []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:secret"))}
		type token struct{ ID, Secret string }
		create := func() token {
			return nodetest.Decode[token](t, api.Want(201, "POST /v1/tokens", `{"ttl":"4m"}`, admin...))
		}
		used, unused := create(), create()
		bearer := []string{"Authorization", "Bearer " + used.Secret}
		page := func(path string) string { return api.Want(200, "GET "+path, "", admin...).Body }

		time.Sleep(150 * time.Second)
		api.Want(200, "GET /v1/whoami", "", bearer...)
		if strings.Contains(page("/ui/"), "Expires soon") {
			t.Error("the warning comes early")
		}
		time.Sleep(31 * time.Second)
		c.Stop(0)
		c.Start(0)
		c.AwaitReady()
		if home := page("/ui/"); !strings.Contains(home, used.ID) || strings.Contains(home, unused.ID) {
			t.Errorf("after a restart, the overview must name only %s:\n%s", used.ID, home)
		}
		if got := strings.Count(page("/ui/access/tokens"), "Expires soon"); got != 1 {
			t.Errorf("the list marks %d tokens, want 1", got)
		}

		time.Sleep(time.Minute)
		rejection := api.Want(401, "GET /v1/whoami", "", bearer...).Body
		if !strings.Contains(rejection, used.ID) || !strings.Contains(rejection, "expired at") {
			t.Errorf("the response does not name the token: %s", rejection)
		}
		log := c.Broker(0).Log()
		if !strings.Contains(log, `"token":"`+used.ID+`","principal":"User:admin","expired":"`) || strings.Contains(log, used.Secret) {
			t.Errorf("the audit log must name the token, and omit its secret")
		}
	})
}
