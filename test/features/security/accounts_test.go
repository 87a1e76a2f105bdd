//go:build cluster

package security

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const accountsTimeout = time.Minute

// asAccount returns the header of a user made by addAccount.
func asAccount(user string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":password of "+user))}
}

// addAccount creates a user that may write to the topic "orders".
func addAccount(t *testing.T, b *harness.Broker, user string) {
	t.Helper()
	b.Must(t, 204, "PUT", harness.AdminPort, "/v1/users/"+user, `{"password":"password of `+user+`"}`)
	b.Must(t, 204, "POST", harness.AdminPort, "/v1/acls",
		`{"acls":[{"principal":"`+user+`","resource":"topic","name":"orders","operation":"write"}]}`)
}

func awaitAccount(t *testing.T, b *harness.Broker, user string, status int) {
	t.Helper()
	harness.Eventually(t, accountsTimeout, fmt.Sprintf("%s gets %d from %s", user, status, b.Host), func() bool {
		r, _ := b.Do("GET", harness.AdminPort, "/v1/whoami", nil, asAccount(user)...)
		return r.Status == status
	})
}

func TestAccountsSurviveFailoverLostDiskAndScaling(t *testing.T) {
	t.Parallel()
	const port = harness.AdminPort
	c := harness.StartCluster(t, harness.ClusterOptions{Most: 6, Security: harness.NewSecurity(t), Env: map[string]string{
		"SKEIN_AUTH_MAX_STALENESS": "2s", "SKEIN_RETURN_DELAY": "100ms",
	}})
	c.Broker(0).CreateTopic(t, "orders", 1, "")
	addAccount(t, c.Broker(1), "alice")
	addAccount(t, c.Broker(2), "revoked")

	// A broker that knows the new user has read the accounts from the current leader.
	verify := func(newUser string) {
		t.Helper()
		c.WaitServing(t, accountsTimeout)
		live := c.Live()
		addAccount(t, live[len(live)-1], newUser)
		for _, b := range live {
			awaitAccount(t, b, newUser, 200)
			b.Must(t, 200, "POST", port, "/v1/topic/orders/messages", "1", asAccount("alice")...)
			b.Must(t, 403, "DELETE", port, "/v1/topics/orders", "", asAccount("alice")...)
			b.Must(t, 401, "GET", port, "/v1/whoami", "", asAccount("revoked")...)
		}
	}

	c.Kill(0) // the leader of the accounts log
	c.WaitServing(t, accountsTimeout)
	c.Broker(2).Must(t, 204, "DELETE", port, "/v1/users/revoked", "")
	verify("after-failover")

	// Without a quorum, only admin gets in. Broker 0 still has the revoked user on its disk.
	c.Kill(1)
	awaitAccount(t, c.Broker(2), "alice", 503)
	checkSQSUnavailable(t, c.Broker(2))
	if r := c.Broker(2).Must(t, 503, "GET", port, "/healthz/ready", ""); !strings.Contains(r.Body, "accounts: ") {
		t.Errorf("readiness does not report the stale accounts: %s", r.Body)
	}
	c.Kill(2)
	outdated := c.Start(t, 0)
	harness.Eventually(t, accountsTimeout, "admin logs in", func() bool {
		r, _ := outdated.Do("GET", port, "/v1/whoami", nil)
		return r.Status == 200
	})
	outdated.Must(t, 503, "GET", port, "/v1/whoami", "", asAccount("revoked")...)

	c.Kill(0)
	c.Wipe(t, 0)
	c.StartAll(t)
	c.WaitWhole(t, accountsTimeout)
	verify("after-lost-disk")

	for _, size := range []int{6, 3} {
		c.Resize(t, size, accountsTimeout)
		verify(fmt.Sprint("at-size-", size))
	}
}

func TestAccountsSurviveALostDatabase(t *testing.T) {
	t.Parallel()
	o := harness.Options{Dir: t.TempDir(), Security: harness.NewSecurity(t)}
	b := harness.Start(t, o)
	for _, user := range []string{"alice", "bob"} {
		addAccount(t, b, user)
		b.Kill()
		if err := os.RemoveAll(filepath.Join(o.Dir, "db")); err != nil {
			t.Fatal(err)
		}
		b = harness.Start(t, o)
		b.Must(t, 200, "GET", harness.AdminPort, "/v1/whoami", "", asAccount("alice")...)
		b.Must(t, 200, "GET", harness.AdminPort, "/v1/whoami", "", asAccount(user)...)
	}
}

func TestEnablingAuthenticationByRollingRestarts(t *testing.T) {
	t.Parallel()
	const port = harness.AdminPort
	mode, anonymous := "off", []string{"Authorization", ""}
	c := harness.StartCluster(t, harness.ClusterOptions{
		Security: harness.NewSecurity(t),
		Prepare:  func(_ int, o *harness.Options) { o.Env["SKEIN_AUTH"] = mode },
	})
	c.Broker(0).CreateTopic(t, "orders", 3, "")
	roll := func(to string, client []string) {
		mode = to
		for i := range c.Size() {
			c.Stop(t, i)
			c.Start(t, i)
			c.WaitServing(t, accountsTimeout)
			for _, b := range c.Live() {
				b.Must(t, 200, "POST", port, "/v1/topic/orders/messages?partitionKey=k", "1", client...)
			}
		}
	}
	cannotPlant := func(status int) {
		for _, r := range [][3]string{
			{"PUT", "/v1/users/planted", `{"password":"x"}`},
			{"POST", "/v1/tokens", `{"user":"admin"}`},
			{"POST", "/v1/acls", `{"acls":[{"principal":"anonymous","resource":"cluster","operation":"all"}]}`},
			{"PUT", "/v1/quotas", `{"principal":"*","connections":1}`},
		} {
			c.Broker(1).Must(t, status, r[0], port, r[1], r[2], anonymous...)
		}
	}

	cannotPlant(409)
	roll("optional", anonymous)
	cannotPlant(401)
	addAccount(t, c.Broker(0), "alice")
	roll("required", asAccount("alice"))
	c.Broker(0).Must(t, 401, "POST", port, "/v1/topic/orders/messages", "1", anonymous...)
}
