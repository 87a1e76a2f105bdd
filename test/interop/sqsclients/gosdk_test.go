//go:build ecosystem

package sqsclients

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestGoSDK(t *testing.T) {
	dir := harness.Install(t, "go build -o gosdk .", "testdata/gosdk/go.mod", "testdata/gosdk/go.sum", "testdata/gosdk/main.go")
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		c.addUser(t, "nobody")
		valid := c.newKey(t, "admin")
		wrongSecret := valid
		wrongSecret.secretKey = "wrong"
		unknownKey := valid
		unknownKey.accessKey = "unknown"

		for want, key := range map[string]endpoint{
			"ok":                        valid,
			"403 SignatureDoesNotMatch": wrongSecret,
			"403 InvalidClientTokenId":  unknownKey,
			"403 AccessDenied":          c.newKey(t, "nobody"),
		} {
			cmd := key.command(t, dir+"/gosdk")
			cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+key.caFile)
			if got := strings.TrimSpace(output(t, cmd)); got != want {
				t.Errorf("the program printed %q, want %q", got, want)
			}
		}
	})
}
