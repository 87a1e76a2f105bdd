//go:build ecosystem

package ecosystem

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// postgres is a PostgreSQL server with logical replication.
type postgres struct {
	t              *testing.T
	bin, host, dir string
	owner          *syscall.Credential // nil for the user of the test
	stop           func()              // ends the running server and its connections
}

func startPostgres(t *testing.T) *postgres {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(installed) == 0 {
		t.Fatal("Debian's package postgresql is not installed")
	}
	dir, err := os.MkdirTemp("", "skein-postgres-") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	db := &postgres{t: t, bin: filepath.Dir(installed[0]), host: harness.FreeHost(t), dir: dir}

	if os.Getuid() == 0 { // PostgreSQL does not run as root
		owner, err := user.Lookup("postgres")
		must(t, err)
		uid, err := strconv.Atoi(owner.Uid)
		must(t, err)
		gid, err := strconv.Atoi(owner.Gid)
		must(t, err)
		must(t, os.Chown(dir, uid, gid))
		db.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	db.start()
	return db
}

func (db *postgres) start() {
	cmd := exec.CommandContext(db.t.Context(), "sh", "-ec", `
		[ -f PG_VERSION ] || "$0/initdb" --no-sync --no-locale --encoding=UTF8 --auth=trust --username=postgres .
		printf 'host all all 127.0.0.0/8 trust\n' >pg_hba.conf
		exec "$0/postgres" -D . -h "$1" -k '' -c wal_level=logical -c fsync=off`, db.bin, db.host)
	cmd.Dir = db.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT, Credential: db.owner}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // also ends its children
	server := harness.StartProcess(db.t, "PostgreSQL", timeout, cmd)
	server.Await("it is ready", func() bool { return strings.Contains(server.Output(), "ready to accept connections") })
	db.stop = func() {
		must(db.t, cmd.Process.Signal(syscall.SIGINT))
		<-server.Done()
	}
}

// run executes SQL statements, each in its own transaction, and returns their rows.
func (db *postgres) run(sql string) string {
	cmd := exec.CommandContext(db.t.Context(), db.bin+"/psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", db.host, "-U", "postgres")
	cmd.Stdin = strings.NewReader(sql)
	out, err := cmd.CombinedOutput()
	if err != nil {
		db.t.Fatalf("psql: %v\n%s", err, out)
	}
	return strings.TrimSpace(string(out))
}
