package upgrade

import (
	"encoding/base64"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// withAuth runs fn on a broker that requires authentication, and stops it.
func withAuth(t *testing.T, dir string, fn func(*testing.T, *harness.Broker)) {
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv, Security: harness.NewSecurity(t)})
	fn(t, b)
	if _, err := b.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
}

func writeAccounts(t *testing.T, b *harness.Broker) {
	b.Must(t, 204, "PUT", port, "/v1/users/alice", `{"password":"fixture"}`)
	b.Must(t, 204, "POST", port, "/v1/acls", `{"acls":[{"principal":"alice","resource":"topic","name":"events","operation":"read"}]}`)
}

func checkAccounts(t *testing.T, b *harness.Broker) {
	alice := "Basic " + base64.StdEncoding.EncodeToString([]byte("alice:fixture"))
	b.Must(t, 200, "GET", port, "/v1/topics/events", "", "Authorization", alice)
	b.Must(t, 403, "DELETE", port, "/v1/topics/events", "", "Authorization", alice)
	checkAccountsAreUnreadable(t, b, 403)
}

func checkAccountsAreUnreadable(t *testing.T, b *harness.Broker, status int) {
	const read = "/v1/topic/%s/partitions/0/records?offset=0"
	b.Must(t, 200, "GET", port, fmt.Sprintf(read, "events"), "")
	b.Must(t, status, "GET", port, fmt.Sprintf(read, topology.AccountsTopic.Name), "")
	b.Must(t, 404, "GET", port, fmt.Sprintf(read, topology.AccountsTopic.ID), "")
}

func TestDirectoryWithoutAccountsTakesThemAtOnce(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	withAuth(t, extractFixture(t, "testdata/format1.zip"), func(t *testing.T, b *harness.Broker) {
		writeAccounts(t, b)
		checkAccounts(t, b)
	})
}
