//go:build ecosystem

package ecosystem

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Debezium relies on automatic topic creation, also for its heartbeat topic, whose name starts with
// two underscores. If that fails, the task delivers the snapshot and then stalls as RUNNING.
func TestDebezium(t *testing.T) {
	classPath := jars(t, "debezium")
	c, db := startCluster(t), startPostgres(t)
	db.run("CREATE TABLE items (key text PRIMARY KEY, value text)")
	changes := c.newPipe(db.upsert, "shop.public.items")
	changes.decode = func(r *kgo.Record) record {
		var event struct {
			Payload struct{ After struct{ Key, Value string } }
		}
		must(t, json.Unmarshal(r.Value, &event))
		return record{event.Payload.After.Key, event.Payload.After.Value}
	}
	changes.write(1) // the snapshot

	url := "http://" + harness.FreeHost(t) + ":8083"
	worker := java(t, "Kafka Connect", classPath, "org.apache.kafka.connect.cli.ConnectDistributed", tempFile(t,
		"bootstrap.servers="+c.bootstrap, "group.id=connect", "listeners="+url, "plugin.discovery=service_load",
		"key.converter=org.apache.kafka.connect.json.JsonConverter",
		"value.converter=org.apache.kafka.connect.json.JsonConverter",
		"config.storage.topic=configs", "offset.storage.topic=offsets", "status.storage.topic=statuses",
		"offset.flush.interval.ms=1000",
	))
	worker.Await("the connector is created", func() bool {
		return strings.Contains(request(t, "PUT", url+"/connectors/shop/config", `{
			"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
			"database.hostname": "`+db.host+`", "database.user": "postgres", "database.dbname": "postgres",
			"topic.prefix": "shop", "heartbeat.interval.ms": "1000"}`), `"tasks"`)
	})
	changes.tool = worker
	changes.await()
	c.throughKill(changes.output, changes)

	heartbeats := func() (n int64) {
		for _, log := range c.live().Topic(t, "__debezium-heartbeat.shop").Logs {
			n += log.HighWatermark
		}
		return n
	}
	before := heartbeats()
	worker.Await("another heartbeat arrives", func() bool { return heartbeats() > before })
	worker.Await("the task is running and has stored its position", func() bool {
		return strings.Contains(request(t, "GET", url+"/connectors/shop/tasks/0/status", ""), "RUNNING") &&
			strings.Contains(request(t, "GET", url+"/connectors/shop/offsets", ""), `"lsn_commit"`)
	})
}

// request calls Connect's REST API. It returns the body of any response, or else the error.
func request(t *testing.T, method, url, body string) string {
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Client{Timeout: timeout}).Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the caller retries if a part is missing
	if resp.StatusCode == http.StatusBadRequest {
		t.Fatalf("%s %s: %s", method, url, text)
	}
	return string(text)
}

// postgres is a PostgreSQL server with logical replication.
type postgres struct {
	t         *testing.T
	bin, host string
}

func startPostgres(t *testing.T) postgres {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(installed) == 0 {
		t.Fatal("Debian's package postgresql is not installed")
	}
	db := postgres{t, filepath.Dir(installed[0]), harness.FreeHost(t)}

	dir, err := os.MkdirTemp("", "skein-postgres-") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		"$0/initdb" --no-sync --no-locale --encoding=UTF8 --auth=trust --username=postgres .
		printf 'host all all 127.0.0.0/8 trust\n' >pg_hba.conf
		exec "$0/postgres" -D . -h "$1" -k '' -c wal_level=logical -c fsync=off`, db.bin, db.host)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // also ends its children
	if os.Getuid() == 0 {                                                    // PostgreSQL does not run as root
		owner, err := user.Lookup("postgres")
		must(t, err)
		uid, err := strconv.Atoi(owner.Uid)
		must(t, err)
		gid, err := strconv.Atoi(owner.Gid)
		must(t, err)
		must(t, os.Chown(dir, uid, gid))
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	server := harness.StartProcess(t, "PostgreSQL", timeout, cmd)
	server.Await("it is ready", func() bool { return strings.Contains(server.Output(), "ready to accept connections") })
	return db
}

// run executes SQL statements, each in its own transaction.
func (db postgres) run(sql string) {
	cmd := exec.CommandContext(db.t.Context(), db.bin+"/psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-h", db.host, "-U", "postgres")
	cmd.Stdin = strings.NewReader(sql)
	if out, err := cmd.CombinedOutput(); err != nil {
		db.t.Fatalf("psql: %v\n%s", err, out)
	}
}

func (db postgres) upsert(records []record) {
	var sql strings.Builder
	for _, r := range records {
		fmt.Fprintf(&sql, "INSERT INTO items VALUES ('%s', '%s') ON CONFLICT (key) DO UPDATE SET value = excluded.value;\n", r.key, r.value)
	}
	db.run(sql.String())
}
