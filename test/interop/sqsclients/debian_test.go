//go:build ecosystem

package sqsclients

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// installDebianClients unpacks Debian's packages and their missing dependencies, without installing them.
const installDebianClients = `mkdir partial
	apt-get install -qq --download-only --reinstall --no-install-recommends -o Debug::NoLocking=1 -o Dir::Cache::archives="$PWD" \
		awscli python3-boto3 python3-pytest
	for package in *.deb; do dpkg -x "$package" .; rm "$package"; done`

// In Debian 12, the aws command and boto3 use the query protocol.
func TestDebianClients(t *testing.T) {
	harness.Need(t, "apt-get")
	root := harness.Install(t, installDebianClients)
	programs, err := filepath.Abs("testdata/python")
	check(t, err)
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		c.addUser(t, "reader", grant{"topic", "secured", "describe"})
		reader := c.newKey(t, "reader")
		admin := c.newKey(t, "admin")
		env := []string{
			"PYTHONPATH=" + programs + ":" + root + "/usr/lib/python3/dist-packages",
			"PYTHONPYCACHEPREFIX=" + t.TempDir(),
			"READER_KEY=" + reader.accessKey + ":" + reader.secretKey,
		}
		python := func(args ...string) string {
			cmd := admin.command(t, append([]string{"/usr/bin/python3"}, args...)...)
			cmd.Env = append(cmd.Env, env...)
			return strings.TrimSpace(output(t, cmd))
		}
		aws := func(args ...string) string {
			return python(append([]string{root + "/usr/bin/aws", "--endpoint-url", admin.url, "--output", "text", "sqs"}, args...)...)
		}

		const body = "<b>größe</b> & 1+1"
		url := aws("create-queue", "--queue-name", "cli", "--attributes", "VisibilityTimeout=600")
		aws("send-message", "--queue-url", url, "--message-body", body)
		received := aws("receive-message", "--queue-url", url, "--wait-time-seconds", "20", "--query", "Messages[0].[Body,ReceiptHandle]")
		got, receipt, _ := strings.Cut(received, "\t")
		if got != body {
			t.Errorf("the aws command received %q", received)
		}
		aws("delete-message", "--queue-url", url, "--receipt-handle", receipt)
		if !isEmpty(c, "cli") {
			t.Error("the aws command has not deleted its message")
		}
		t.Log(python("-m", "pytest", "-q", "--color=no", "-p", "no:cacheprovider", "--pyargs", "test_boto3"))
	})
}
