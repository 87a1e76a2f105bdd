//go:build cluster

package sqsclients

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// sharedAccounts is applied at both sites. The link copies the ACLs.
const sharedAccounts = `
users:
  - {name: worker, passwordFile: worker.txt}
  - {name: app, passwordFile: app.txt}
tokens:
  - {user: app, secretFile: app.env, expires: %s}
`

const primaryOnly = `
topics: [{name: mail, partitions: 3}]
queues: [{name: mail, topics: [mail], lease: 5s}]
acls:
  - {principal: worker, consumer: true, topics: [mail], queues: [mail]}
  - {principal: app, producer: true, consumer: true, topics: [tasks], queues: [tasks]}
`

const securedLink = `
links:
  - name: primary
    servers: %q
    http-servers: %q
    topics: ["*"]
    jobs: true
    read-only: true
    tls: {ca-file: %q}
    sasl: {mechanism: SCRAM-SHA-512, username: admin, password-file: %q}
`

// An operator runs commands as admin, in a directory of its own.
type operator struct {
	t        *testing.T
	dir      string
	security *harness.Security
}

func (o operator) save(name, text string) string {
	path := filepath.Join(o.dir, name)
	check(o.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (o operator) command(c *harness.Cluster, line string) *exec.Cmd {
	binary, err := harness.Binary()
	check(o.t, err)
	login := []string{"--broker", c.URLs()[0], "--ca-file", o.security.CAFile, "--user=admin", "--password-file", o.security.PasswordFile}
	cmd := exec.CommandContext(o.t.Context(), binary, append(strings.Fields(line), login...)...)
	cmd.Dir = o.dir
	return cmd
}

func (o operator) run(c *harness.Cluster, line string) string {
	o.t.Helper()
	return output(o.t, o.command(c, line))
}

// The clients are neither restarted nor configured again. Only their address moves, as with a DNS record.
func TestSecuredPairFailsOver(t *testing.T) {
	python := append(installPython(t, "requirements.txt"),
		harness.Install(t, "python3 -m pip install --no-compile --target . httpx==0.29.0"),
		filepath.Join(harness.Root(), "clients", "python", "src"))
	isolate(t, func(t *testing.T) {
		o := operator{t, t.TempDir(), harness.NewSecurity(t)}
		primary, standby := startSecuredPair(t, o)
		const password = "the worker's password"
		o.save("worker.txt", password)
		o.save("app.txt", "not used by any client")
		key := o.run(primary, "tokens generate --sqs")
		o.save("app.env", key)
		o.save("accounts.yaml", fmt.Sprintf(sharedAccounts, time.Now().AddDate(1, 0, 0).Format(time.DateOnly)))
		o.save("primary.yaml", primaryOnly)
		o.run(primary, "apply --wait 1m -f accounts.yaml -f primary.yaml")
		admin := (&cluster{Cluster: primary, url: primary.URLs()[0], caFile: o.security.CAFile}).newKey(t, "admin")
		output(t, python.command(t, admin, "-c", `import boto3; boto3.client("sqs").create_queue(QueueName="tasks", Attributes={"VisibilityTimeout": "5"})`))
		o.run(primary, "tokens revoke "+admin.accessKey)

		report := o.run(standby, "link check --file links.yaml")
		for _, lockout := range []string{"User:worker: the user does not exist", "User:app: SQS key"} {
			if !strings.Contains(report, lockout) {
				t.Errorf("link check does not report %q:\n%s", lockout, report)
			}
		}
		o.run(standby, "apply --wait 1m -f accounts.yaml")
		o.run(standby, "link check --file links.yaml --fail-on-lockout")

		start := func(client string) *harness.Process {
			e := endpoint{url: fmt.Sprintf("https://localhost:%d", harness.AdminPort), caFile: o.security.CAFile}
			_, err := fmt.Sscanf(key, "AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s", &e.accessKey, &e.secretKey)
			check(t, err)
			cmd := python.command(t, e, "-m", "failover_clients", client)
			cmd.Env = append(cmd.Env, "PASSWORD="+password)
			return harness.StartProcess(t, client, time.Minute, cmd)
		}
		clients := map[string]*harness.Process{} // by topic
		enqueue := func(c *harness.Cluster, phase string) {
			for topic := range clients {
				for i := range jobsPerPhase {
					c.Broker(0).MustProduce(t, topic, strconv.Itoa(i), fmt.Sprint(phase, "-", i))
				}
			}
		}

		t.Run("primary", func(phase *testing.T) { // its end takes the address away
			harness.StartRoundRobinOn(phase, "127.0.0.1", primary.Hosts...)
			clients["mail"] = start("worker")
			clients["tasks"] = start("sqs")
			enqueue(primary, "before")
			awaitJobs(clients, "before")
		})
		enqueue(primary, "waiting")
		awaitStandby(t, o, standby)
		primary.Kill(0, 1, 2)
		t.Log(o.run(standby, "link failover primary --yes"))

		sentBefore := strings.Count(clients["tasks"].Output(), "ran own-")
		moved := time.Now()
		harness.StartRoundRobinOn(t, "127.0.0.1", standby.Hosts...)
		enqueue(standby, "after")
		awaitJobs(clients, "waiting")
		awaitJobs(clients, "after")
		t.Logf("all jobs ran within %v of moving the address", time.Since(moved).Round(time.Millisecond))
		clients["tasks"].Await("it sends again", func() bool {
			return strings.Count(clients["tasks"].Output(), "ran own-") > sentBefore+jobsPerPhase
		})
	})
}

const jobsPerPhase = 20

func startSecuredPair(t *testing.T, o operator) (primary, standby *harness.Cluster) {
	requireIsolation(t)
	primary = harness.StartCluster(t, harness.ClusterOptions{
		Security: o.security, Env: map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)},
	})
	link := fmt.Sprintf(securedLink, primary.Broker(0).Addr(harness.KafkaPort), primary.URLs()[0], o.security.CAFile, o.security.PasswordFile)
	standby = harness.StartCluster(t, harness.ClusterOptions{
		Security: o.security, Env: map[string]string{"SKEIN_LINKS_FILE": o.save("links.yaml", link)},
	})
	return primary, standby
}

// awaitStandby waits until the standby has both queues, and the jobs that wait in them.
func awaitStandby(t *testing.T, o operator, standby *harness.Cluster) {
	for topic, partitions := range map[string]int{"mail": 3, "tasks": 1} {
		harness.Eventually(t, time.Minute, "the standby has the jobs of "+topic, func() bool {
			o.run(standby, "link sync primary")
			r, err := standby.Broker(0).Do("GET", harness.AdminPort, "/v1/queues/"+topic, nil)
			if err != nil || r.Status != http.StatusOK {
				return false
			}
			waiting := 0
			for p := range partitions {
				records, _, _ := standby.Broker(0).ReadPartition(t, topic, p, 0)
				for _, record := range records {
					waiting += strings.Count(string(record.Value), "waiting-")
				}
			}
			return waiting == jobsPerPhase
		})
	}
}

func awaitJobs(clients map[string]*harness.Process, phase string) {
	for _, client := range clients {
		for i := range jobsPerPhase {
			line := fmt.Sprintf("ran %s-%d\n", phase, i)
			client.Await("it prints "+line, func() bool { return strings.Contains(client.Output(), line) })
		}
	}
}
