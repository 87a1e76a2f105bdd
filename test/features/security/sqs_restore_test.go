//go:build cluster

package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

func TestRestoreKeepsSQSKeys(t *testing.T) {
	t.Parallel()
	sec, home := harness.NewSecurity(t), t.TempDir()
	archive := "file://" + t.TempDir()
	source := harness.StartCluster(t, harness.ClusterOptions{Size: 1, Security: sec, Env: map[string]string{"SKEIN_ARCHIVE_URL": archive}})
	target := harness.StartCluster(t, harness.ClusterOptions{Size: 1, Security: sec})
	binary, _ := harness.Binary() // TestMain has checked the error
	w := workstation{home, []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + home, "BINARY=" + binary, "CA=" + sec.CAFile, "ADMIN=" + sec.PasswordFile,
		"SOURCE=" + source.Hosts[0], "TARGET=" + target.Hosts[0], "ARCHIVE=" + archive,
	}}
	w.run(t, `
		at() { broker "${@:2}" -b "$1" --ca-file "$CA" --user admin --password-file "$ADMIN"; }
		at $SOURCE users create worker > /dev/null
		at $SOURCE tokens create worker --sqs > sqs.env
		at $SOURCE backups create
		at $TARGET restore --from "$ARCHIVE"
		at $TARGET tokens list | awk '{print $2, $4}'
		. ./sqs.env
		echo -n "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY" > key`, "worker sqs\n")

	printed, err := os.ReadFile(filepath.Join(home, "key"))
	if err != nil {
		t.Fatal(err)
	}
	key := new(sqstest.Key)
	key.AccessKeyID, key.SecretAccessKey, _ = strings.Cut(string(printed), " ")
	endpoint := "https://" + target.Broker(0).Addr(harness.AdminPort)
	client := &sqstest.Client{Endpoint: endpoint, HTTP: newLogin(t, sec.ClientTLS(t, ""), false).client, Key: key}
	mustCall(t, client, "ListQueues", sqstest.Request{})
}
