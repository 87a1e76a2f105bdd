//go:build integration

package retention

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const password = "a password for tests"

func as(user string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
}

// withAccounts returns flags under which anonymous requests may still do everything else.
func withAccounts(t *testing.T, flags ...string) []string {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	return append(flags, "--auth=optional", "--admin-password-file="+file)
}

func (c *cluster) addUser(name string) {
	c.ok("PUT /v1/users/"+name, fmt.Sprintf(`{"password":%q}`, password), as("admin")...)
}

func (c *cluster) allow(user, operation, resource, name string) {
	const acl = `{"acls":[{"principal":%q,"operation":%q,"resource":%q,"name":%q}]}`
	c.ok("POST /v1/acls", fmt.Sprintf(acl, user, operation, resource, name), as("admin")...)
}

func TestTenantAtItsLimitsFinishesJobsAndSeesWhoKeepsThem(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.addUser("owner")
		c.allow("owner", "all", "topic", "jobs")
		c.allow("owner", "all", "group", "jobs")
		c.allow("owner", "all", "topic", "dlq.jobs")
		c.addUser("guest")
		c.allow("guest", "describe", "topic", "jobs")
		c.ok("PUT /v1/quotas", `{"principal":"owner","produceBytesPerSecond":1}`, as("admin")...)
		c.ok("POST /v1/topics", `{"name":"jobs","partitions":1,"config":{`+keepsJobs+`}}`, as("owner")...)
		c.ok("PUT /v1/queues/jobs", `{"topics":["jobs"]}`, as("owner")...)
		c.ok("PUT /v1/queues/forgotten", `{"from":"earliest","topics":["jobs"]}`)
		c.api.Want(409, "POST /v1/topics", `{"name":"dlq.jobs","partitions":1}`, as("owner")...)

		c.produceLarge("jobs")
		c.ok("POST /v1/queues/jobs/nack?dead=true&"+c.receive("jobs"), "", as("owner")...)
		c.wantNoDeletion("jobs")
		c.wantLetters("jobs", 1)
		for user, want := range map[string]string{"owner": "forgotten", "guest": ""} {
			r := c.retention("jobs", as(user)...)
			if len(r.Queues) != 1 || r.Queues[0].Queue != want {
				c.t.Errorf("%s sees %+v, want the queue %q", user, r, want)
			}
		}
	}, withAccounts(t, "--max-partitions-per-principal=1")...)
}

func TestWrongClockDeletesNoToken(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.ok("POST /v1/tokens", `{"user":"admin"}`, as("admin")...)
		tokens := nodetest.Decode[struct{ Tokens []core.TokenInfo }](c.t, c.ok("GET /v1/tokens", "", as("admin")...)).Tokens
		c.restart(func() { time.Sleep(year) })
		c.addUser("late") // a change of the accounts drops expired tokens
		c.api.Want(http.StatusNoContent, "DELETE /v1/tokens/"+tokens[0].ID, "", as("admin")...)
	}, withAccounts(t)...)
}
