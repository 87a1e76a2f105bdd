//go:build cluster

package security

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// Each function damages a segment whose last record starts at the given position.
var accountsDamage = map[string]func(path string, last int64) error{
	"flipped": func(path string, _ int64) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		b[len(b)-5] ^= 1
		return os.WriteFile(path, b, 0o600)
	},
	"torn":      func(path string, last int64) error { return os.Truncate(path, last+70) },
	"truncated": os.Truncate,
	"removed":   func(path string, _ int64) error { return os.RemoveAll(filepath.Dir(path)) },
}

func TestDamagedAccountsRestoreNoAccess(t *testing.T) {
	for _, size := range []int{1, 3} {
		for name, damage := range accountsDamage {
			name := fmt.Sprint(name, "/", size)
			if name != "flipped/1" && name != "truncated/3" && os.Getenv("SKEIN_SOAK") != "1" {
				continue
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				testDamagedAccounts(t, size, damage)
			})
		}
	}
}

func testDamagedAccounts(t *testing.T, size int, damage func(string, int64) error) {
	const port = harness.AdminPort
	c := harness.StartCluster(t, harness.ClusterOptions{Size: size, Security: harness.NewSecurity(t), Env: map[string]string{
		"SKEIN_AUTH_MAX_STALENESS": "2s", "SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "0s",
	}})
	addAccount(t, c.Broker(0), "revoked")
	c.Broker(0).Must(t, 204, "DELETE", port, "/v1/users/revoked", "")
	for i := range size {
		c.Stop(t, i)
	}
	for _, dir := range c.Dirs {
		path := filepath.Join(dir, "data/logs", topology.AccountsTopic.ID.String(), "0", strings.Repeat("0", 20)+".log")
		if err := damage(path, lastBatch(t, path)); err != nil {
			t.Fatal(err)
		}
	}
	c.StartAll(t)
	for _, b := range c.Live() {
		harness.Eventually(t, accountsTimeout, "the broker asks for a review", func() bool {
			r, _ := b.Do("GET", port, "/v1/whoami", nil, asAccount("revoked")...)
			if r.Status == 200 {
				t.Fatal("the deleted user has access")
			}
			return r.Status == 503 && strings.Contains(r.Body, "accounts approve") && strings.Contains(b.Log(), "accounts approve")
		})
		if b.Metric(t, "skein_accounts_review_required") != 1 {
			t.Error("the metric does not show the review")
		}
	}
	b := c.Broker(size - 1)
	if strings.Contains(b.Must(t, 200, "GET", port, "/v1/users", "").Body, "revoked") {
		b.Must(t, 204, "DELETE", port, "/v1/users/revoked", "")
	}
	addAccount(t, b, "alice")
	b.Must(t, 503, "GET", port, "/v1/whoami", "", asAccount("alice")...)
	b.Must(t, 204, "POST", port, "/v1/accounts/approve", "")
	for _, b := range c.Live() {
		awaitAccount(t, b, "alice", 200)
		awaitAccount(t, b, "revoked", 401)
	}
}

// lastBatch returns the position of a segment's last record batch.
func lastBatch(t *testing.T, path string) (last int64) {
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(b); at += 12 + int(binary.BigEndian.Uint32(b[at+8:])) {
		last = int64(at)
	}
	return last
}
