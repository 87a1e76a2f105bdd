//go:build cluster

package security

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// Every change stores all accounts again, so retention has to bound the log.
func TestAccountsLogIsBounded(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Security: harness.NewSecurity(t)})
	const changes, limit = 60, 24 << 20
	for range changes { // the accounts grow to 1.5 MB, so the changes add up to more than retention keeps
		var acls []string
		for range 90 {
			var name string
			for range 9 {
				name += rand.Text()
			}
			acls = append(acls, fmt.Sprintf(`{"principal":"*","resource":"topic","name":%q,"operation":"read"}`, name))
		}
		b.Must(t, 204, "POST", harness.AdminPort, "/v1/acls", `{"acls":[`+strings.Join(acls, ",")+`]}`)
	}
	dir := filepath.Join(b.Dir, "data", "logs", topology.AccountsTopic.ID.String(), "0")
	harness.Eventually(t, accountsTimeout, "retention removes the first changes", func() bool {
		files, _ := os.ReadDir(dir)
		var size int64
		for _, f := range files {
			if info, err := f.Info(); err == nil {
				size += info.Size()
			}
		}
		return len(files) > 0 && !strings.HasPrefix(files[0].Name(), strings.Repeat("0", 20)) && size <= limit
	})
}
