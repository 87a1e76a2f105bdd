//go:build kafka

package restore

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// oldFile is older than the decisions of the test. It takes the path of a password.
const oldFile = `
topics:
  - {name: orders, partitions: 1, config: {retention: 1h}}
  - {name: jobs, partitions: 1}
  - {name: edits, partitions: 1}
queues:
  - {name: work, topics: [jobs], deadLetterTopic: none}
  - {name: index, topics: [edits], ordering: latest}
users:
  - {name: ann, passwordFile: %[1]q}
  - {name: bob, passwordFile: %[1]q}
acls:
  - {principal: ann, operations: [read], topics: [orders]}
  - {principal: bob, operations: [read], topics: [orders]}
quotas:
  - {principal: bob, connections: 5}
`

// run returns the output of a command that must succeed. No argument in line may have a space.
func (c cluster) run(stdin, line string) string {
	c.t.Helper()
	cmd := c.command(nil, strings.Fields(line)...)
	cmd.Stdin = strings.NewReader(stdin)
	return output(c.t, cmd)
}

// addUsers creates the users whose ACLs the link copies.
func (c cluster) addUsers() {
	for _, user := range []string{"ann", "bob"} {
		c.run("password of "+user, "users create "+user+" --new-password-file -")
	}
}

// jobCommand returns the command of the chart's Job for a file, up to the flags that name the cluster.
func jobCommand(t *testing.T, file string) string {
	template, err := os.ReadFile(filepath.Join(harness.Root(), "deploy/helm/skein/templates/apply.yaml"))
	must(t, err)
	_, rest, _ := strings.Cut(string(template), "args:")
	args, _, found := strings.Cut(rest, "- --broker=")
	if !found {
		t.Fatal("the chart's Job has no arguments")
	}
	return strings.NewReplacer(" - ", " ", "/etc/skein/skein.yaml", file).Replace(args)
}

// A cluster has taken over three topics through a link that still mirrors a fourth. An operator then makes
// decisions, and everything that is older is replayed. deploy/validate covers the chart's number of brokers.
func TestOldStatementsUndoNoDecision(t *testing.T) {
	t.Parallel()
	file := tempFile(t, fmt.Sprintf(oldFile, tempFile(t, "a password")))
	old := startCluster(t, 1)
	old.run("", "apply --wait 1m -f "+file)
	old.run("", "topics create mirrored -p 1")
	old.run(strings.Repeat("order\n", 20), "produce orders")
	old.run("canceled\nwaiting\n", "produce jobs")

	const link = `links: [{name: old, servers: [%q], http-servers: [%q], topics: ["*"], jobs: true,
  sasl: {mechanism: PLAIN, username: admin, password-file: %q}}]`
	links := fmt.Sprintf(link, old.any().Addr(harness.KafkaPort), old.any().URL(harness.AdminPort, ""), tempFile(t, adminPassword))
	archive := "file://" + t.TempDir()
	c := startCluster(t, 1, "SKEIN_LINKS_FILE="+tempFile(t, links), "SKEIN_ARCHIVE_URL="+archive)
	c.addUsers()
	harness.Eventually(t, timeout, "the link's first sync", func() bool { return c.command(nil, "link", "sync", "old").Run() == nil })
	c.run("", "link promote old orders jobs edits --quiet-period 1s")
	if acls := c.run("", "acls list"); !strings.Contains(acls, "ann") {
		t.Fatalf("the link has not copied the ACLs:\n%s", acls)
	}
	c.run("", "topics create deleted -p 1")
	c.run("", "backups create")
	c.run("", "topics delete deleted --yes")

	c.run("", "users delete bob --yes")
	c.run("", "acls remove ann --operation read --topic orders")
	c.run("", "topics config orders --retention 30d --partitions 2")
	c.run("", "queues config work --dead-letter-topic saved")
	c.run("", "queues config index --ordering key")
	c.run("", "jobs cancel work jobs:0:0 --yes")

	for _, statement := range []struct {
		name   string
		replay func(cluster)
	}{
		{"Restore", func(c cluster) { c.run("", "restore --skip existing --from "+archive) }},
		{"Link", func(c cluster) { c.run("", "link sync old") }},
		{"Apply", func(c cluster) { c.run("", "apply -f "+file) }},
		{"Chart", func(c cluster) { c.run("", jobCommand(c.t, file)) }},
		{"Program", cluster.startProgram},
	} {
		t.Run(statement.name, func(t *testing.T) {
			c := cluster{c.Cluster, t}
			statement.replay(c)
			c.checkDecisions()
		})
	}
}

// startProgram declares the same as oldFile.
func (c cluster) startProgram() {
	program, err := client.New(client.Config{Servers: c.URLs(), User: "admin", Password: adminPassword})
	must(c.t, err)
	defer program.Close()
	orders := client.TopicSettings{Partitions: 1, Config: map[string]any{"retentionMs": "1h"}}
	must(c.t, program.DeclareTopic(c.t.Context(), "orders", orders))
	must(c.t, program.DeclareQueue(c.t.Context(), "work", "jobs", client.QueueSettings{DeadLetterTopic: new("")}))
	err = program.DeclareQueue(c.t.Context(), "index", "edits", client.QueueSettings{Ordering: "latest"})
	if !strings.Contains(fmt.Sprint(err), "queues config --ordering") {
		c.t.Errorf("the declaration of the old ordering returned %v", err)
	}
}

func (c cluster) checkDecisions() {
	c.t.Helper()
	for line, revoked := range map[string]string{"users list": "bob", "acls list": "orders"} {
		if out := c.run("", line); strings.Contains(out, revoked) {
			c.t.Errorf("%s shows what was revoked:\n%s", line, out)
		}
	}
	for line, want := range map[string]string{
		"queues config work":         "saved",
		"queues config index --json": `"ordering": "key"`,
		"jobs get work jobs:0:0":     "canceled (it will not run)",
		"jobs get work jobs:0:1":     "ready (a worker can take it)",
	} {
		if out := c.run("", line); !strings.Contains(out, want) {
			c.t.Errorf("%s lacks %q:\n%s", line, want, out)
		}
	}
	var orders struct {
		Partitions int
		Config     struct{ RetentionMS int64 }
	}
	must(c.t, json.Unmarshal([]byte(c.run("", "topics describe orders --json")), &orders))
	if orders.Partitions != 2 || orders.Config.RetentionMS != 30*86_400_000 {
		c.t.Errorf("the topic has %+v, want 2 partitions and 30 days", orders)
	}
	if records := strings.Count(c.run("", "consume orders"), "order\n"); records != 20 {
		c.t.Errorf("the topic has %d of its 20 records", records)
	}
}
