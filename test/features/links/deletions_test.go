//go:build integration || kafka

package links

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/cli"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/spf13/cobra"
)

// runCommand returns the output of a command of the CLI, which must succeed.
func runCommand(t *testing.T, b *nodetest.Broker, input string, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(cli.Commands(cli.Options{In: strings.NewReader(input), Out: &out, Err: io.Discard, Getenv: func(string) string { return "" }})...)
	root.SetArgs(append(args, "--broker", b.ClientAddr))
	must(t, root.ExecuteContext(t.Context()))
	return out.String()
}

// These are the commands of docs/operate/standby.md.
func TestDeletedRecordsAreCopiedBack(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 1)
	source.Create("t2", 1)
	source.Add("t", 0, client.Record{Key: []byte("k"), Value: []byte("precious")})
	b := startTarget(t, source.KafkaAddr, "jobs: true, http-servers: '"+source.URL+"'")
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })

	source.Do("DELETE /v1/topics/t", "", nil)
	b.expect("", "sync", "old")
	status := b.link("status")
	kept := regexp.MustCompile(`Deleted at the source:\n  t, since \S+: kept as (\S+) until 2`).FindStringSubmatch(status)
	if kept == nil {
		t.Fatalf("the status does not name the retired topic:\n%s", status)
	}
	records := runCommand(t, b.Broker, "", "consume", kept[1], "--json")
	runCommand(t, source, records, "produce", "t", "--records")
	if got := runCommand(t, source, "", "consume", "t", "--format", "%k=%v"); got != "k=precious" {
		t.Errorf("the primary has %q", got)
	}
	b.expect("what the source created, changed or deleted later is lost", "failover", "old", "--dry-run")
}

func TestLostPermissionIsNoDeletion(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	auth, _ := authentication(t)
	source := nodetest.Start(t, auth...)
	source.Create("t", 1)
	source.Create("t2", 1)
	security, admin := source.Core.SecurityAdmin, core.Caller{Principal: core.Superuser}
	must(t, security.PutUser(t.Context(), admin, "standby", "a long standby password"))
	must(t, security.AddACLs(t.Context(), admin, []core.ACL{
		{Principal: "User:standby", Resource: core.ResourceTopic, Name: "*", Operation: core.OpRead},
		{Principal: "User:standby", Resource: core.ResourceGroup, Name: "*", Operation: core.OpDescribe},
		{Principal: "User:standby", Resource: core.ResourceCluster, Operation: core.OpDescribe},
	}))
	const login = "sasl: {mechanism: SCRAM-SHA-256, username: standby, password: a long standby password}"
	b := startTarget(t, source.KafkaAddr, login+", acls: false, jobs: true, http-servers: '"+source.URL+"'")
	b.awaitPartition("the mirror", func(p report.Partition) bool { return p.SourceEnd != nil })

	b.expect("", "sync", "old")
	deny := []core.ACL{{Principal: "User:standby", Resource: core.ResourceTopic, Name: "t", Operation: core.OpAll, Deny: true}}
	must(t, security.AddACLs(t.Context(), admin, deny))
	if got := b.link("sync", "old"); !strings.Contains(got, "topic t: the source may have deleted it") {
		t.Errorf("the sync reports:\n%s", got)
	}
	b.Do("GET /v1/topics/t", "", nil)
	b.expect("The topics under Problems may be older", "failover", "old", "--dry-run")

	must(t, security.RemoveACLs(t.Context(), admin, deny))
	source.Add("t", 0, client.Record{Value: []byte("a")})
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	if got := b.link("status"); strings.Contains(got, "Deleted at the source") {
		t.Errorf("the status is:\n%s", got)
	}
}
