//go:build ecosystem

package ecosystem

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const installDjango = `
	micromamba create -q -y -p ./env -c conda-forge --no-pyc python=3.15 pip
	env/bin/python -m pip install --no-compile "$REPOSITORY/clients/python[django]" django==6.1.4 'psycopg[binary]==3.3.11'`

// djangoSettings is all that is added to the output of startproject, apart from its tasks.
const djangoSettings = `
INSTALLED_APPS += ["skeinmq.django"]
DATABASES = {"default": {
    "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": %q, "CONN_MAX_AGE": None,
}}
TASKS = {"default": {
    "BACKEND": "skeinmq.django.SkeinBackend",
    "QUEUES": ["default", "mail"],
    "OPTIONS": {"URL": %q, "QUEUE_SETTINGS": {"mail": {"max_deliveries": 2}}, "HOOKS": ["shop_tasks.announce"]},
}}
`

// djangoProject has three brokers and a database. Its tasks add rows to the table "done".
type djangoProject struct {
	t           *testing.T
	cluster     *harness.Cluster
	db          *postgres
	python, dir string
	urls        string
}

func newDjangoProject(t *testing.T) *djangoProject {
	p := &djangoProject{t: t, dir: t.TempDir(), python: harness.Install(t, installDjango) + "/env/bin/python"}
	p.cluster = harness.StartCluster(t, harness.ClusterOptions{})
	p.urls = strings.Join(p.cluster.URLs(), ",")
	p.db = startPostgres(t)
	p.db.run("CREATE TABLE done (id serial, name text)")

	p.run("-m", "django", "startproject", "shop", ".")
	path := filepath.Join(p.dir, "shop", "settings.py")
	settings, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, fmt.Appendf(settings, djangoSettings, p.db.host, p.urls), 0o644))
	harness.CopyInto(t, p.dir, "testdata/shop_tasks.py")
	harness.CopyInto(t, p.dir, "../../../examples/python/outbox.py")
	return p
}

func (p *djangoProject) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.t.Context(), p.python, args...)
	cmd.Dir = p.dir
	cmd.Env = append(cmd.Environ(),
		"PYTHONPATH="+filepath.Join(harness.Root(), "clients", "python", "src"), // the installed copy is cached
		"PYTHONDONTWRITEBYTECODE=", // each command would compile Django again
		"SKEIN_URL="+p.urls, "DATABASE_URL=postgresql://postgres@"+p.db.host)
	return cmd
}

func (p *djangoProject) run(args ...string) string {
	p.t.Helper()
	out, err := p.command(args...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return string(out)
}

// call evaluates a call of a function in shop_tasks.py.
func (p *djangoProject) call(expression string) {
	p.t.Helper()
	p.run("manage.py", "shell", "-c", "import shop_tasks; shop_tasks."+expression)
}

func (p *djangoProject) start(args ...string) *harness.Process {
	return harness.StartProcess(p.t, args[0], timeout, p.command(args...))
}

func (p *djangoProject) awaitSQL(running *harness.Process, condition string) {
	p.t.Helper()
	running.Await(condition, func() bool { return p.db.run("SELECT "+condition) == "t" })
}

func (p *djangoProject) wantSQL(query, want string) {
	p.t.Helper()
	got := p.db.run(query)
	if got != want {
		p.t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

func (p *djangoProject) awaitQueue(running *harness.Process, path, text string) {
	p.t.Helper()
	running.Await(path+" has "+text, func() bool {
		r, err := p.cluster.Broker(0).Do("GET", harness.AdminPort, "/v1/queues/"+path, nil)
		return err == nil && r.Status == http.StatusOK && strings.Contains(r.Body, text)
	})
}

func TestDjangoTasksAPI(t *testing.T) {
	p := newDjangoProject(t)
	p.call("enqueue_priorities()")
	cmd := p.command("manage.py", "skein_worker", "--concurrency=1")
	worker := harness.StartProcess(t, "worker", timeout, cmd)
	p.awaitSQL(worker, "count(*) >= 3 FROM done")
	p.wantSQL("SELECT string_agg(name, ' ' ORDER BY id) FROM done", "high normal low")

	p.db.run("TRUNCATE done")
	p.call("enqueue_features()")
	p.awaitQueue(worker, "django.default/dead-letters", "corrupt")
	p.awaitQueue(worker, "django.default/dead-letters", "module.function")
	p.awaitQueue(worker, "django.mail/dead-letters", "is not a task")
	p.awaitSQL(worker, "count(*) >= 4 FROM done")
	p.awaitSQL(worker, "count(*) = 1 FROM pg_stat_activity WHERE backend_type = 'client backend'")

	p.call("record.enqueue('slow', 3)")
	worker.Await("the hook runs", func() bool { return strings.Contains(worker.Output(), "'slow'") })
	must(t, cmd.Process.Signal(syscall.SIGTERM))
	<-worker.Done()
	if !cmd.ProcessState.Success() {
		t.Errorf("the worker ended with %v", cmd.ProcessState)
	}
	p.wantSQL("SELECT string_agg(name, ' ' ORDER BY name) FROM done", "async attempt-2 due produced slow")
}

func TestDjangoKeepsAnOperatorsSettings(t *testing.T) {
	p := newDjangoProject(t)
	b := p.cluster.Broker(0)
	startAndStop := func() {
		worker := p.start("manage.py", "skein_worker")
		worker.Await("both queues run", func() bool { return strings.Count(worker.Output(), "Running the tasks") == 2 })
		worker.Kill()
	}
	want := func(path, text string) {
		t.Helper()
		r := b.Must(t, http.StatusOK, "GET", harness.AdminPort, path, "")
		if !strings.Contains(r.Body, text) {
			t.Errorf("%s lacks %s: %s", path, text, r.Body)
		}
	}

	b.CreateTopic(t, "django.default.low", 1, "") // as a producer would
	startAndStop()
	want("/v1/queues/django.default", `"maxDeliveries":30,`)
	want("/v1/topics/django.default.low", `"retainUnsettled":true`)

	for _, queue := range []string{"django.default", "django.mail"} {
		b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/queues/"+queue, `{"maxDeliveries":1}`)
	}
	b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/django.default.normal", `{"config":{"retainUnsettled":false}}`)
	for _, other := range p.cluster.Live() { // the worker may ask any of them
		harness.Eventually(t, timeout, "the change arrives", func() bool {
			r := other.Must(t, http.StatusOK, "GET", harness.AdminPort, "/v1/topics/django.default.normal", "")
			return strings.Contains(r.Body, `"retainUnsettled":false`)
		})
	}
	p.call("record.enqueue('job')")
	startAndStop()
	want("/v1/queues/django.default", `"maxDeliveries":1,`)
	want("/v1/queues/django.mail", `"maxDeliveries":2,`) // QUEUE_SETTINGS
	want("/v1/topics/django.default.normal", `"retainUnsettled":false`)
}

func TestDjangoWarnsOfNamesAndStillRuns(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	p := &djangoProject{t: t, dir: t.TempDir(), python: harness.Install(t, installDjango) + "/env/bin/python"}
	p.db = new(postgres) // the project has no database
	must(t, os.WriteFile(filepath.Join(p.dir, "names.py"), fmt.Appendf(nil, `
SECRET_KEY = "unused"
INSTALLED_APPS = ["skeinmq.django"]
TASKS = {"default": {
    "BACKEND": "skeinmq.django.SkeinBackend",
    "QUEUES": ["default", "mail:bulk", "transactional-emails"],
    "OPTIONS": {"URL": %q, "PREFIX": "acme-storefront-prod"},
}}
`, b.URL(harness.AdminPort, "")), 0o644))

	warnings := p.run("-m", "django", "check", "--settings=names")
	for _, want := range []string{"W001) The queue 'mail:bulk'", "W002) The result ids of queue 'transactional-emails'", "2 issues"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("the check lacks %q:\n%s", want, warnings)
		}
	}
	worker := p.start("-m", "django", "skein_worker", "--settings=names")
	worker.Await("the other queues run", func() bool { return strings.Count(worker.Output(), "Running the tasks") == 2 })

	out, err := p.command("-m", "django", "skein_worker", "--settings=names", "mail:bulk").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "CommandError: The queue 'mail:bulk' cannot be used") {
		t.Errorf("a worker of that queue alone ended with %v:\n%s", err, out)
	}
}

func TestDjangoImportsOnlyFromInstalledApps(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	p := &djangoProject{t: t, dir: t.TempDir(), python: harness.Install(t, installDjango) + "/env/bin/python"}
	p.db = new(postgres) // the project has no database
	const greet = `
from django.tasks import task

@task
def greet():
    print("ran", __name__, flush=True)
`
	must(t, os.Mkdir(filepath.Join(p.dir, "shop"), 0o755))
	for name, source := range map[string]string{
		"project.py": fmt.Sprintf(`
SECRET_KEY = "unused"
INSTALLED_APPS = ["skeinmq.django", "shop"]
TASKS = {"default": {
    "BACKEND": "skeinmq.django.SkeinBackend",
    "OPTIONS": {"URL": %q, "QUEUE_SETTINGS": {"default": {"max_deliveries": 1}}},
}}
`, b.URL(harness.AdminPort, "")),
		"shop/apps.py": `
from django.apps import AppConfig

class ShopConfig(AppConfig):
    name = "shop"

    def ready(self):
        import loaded
`,
		"shop/tasks.py": greet,
		"loaded.py":     "lazy from shopping import greet as deferred\n" + greet,
		"shopping.py":   `print("imported shopping", flush=True)` + greet,
	} {
		must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(source), 0o644))
	}

	worker := p.start("-m", "django", "skein_worker", "--settings=project")
	worker.Await("the queue runs", func() bool { return strings.Contains(worker.Output(), "Running the tasks") })
	p.run("-m", "django", "shell", "--settings=project", "-c", `
from django.tasks import default_task_backend
for path in ["shop.tasks.greet", "loaded.greet", "loaded.deferred", "shopping.greet"]:
    default_task_backend.client.produce("django.default.normal", {"task": path})
`)
	worker.Await("every job has ended", func() bool {
		var queue struct{ Acked, Dead int }
		b.MustJSON(t, &queue, "GET", harness.AdminPort, "/v1/queues/django.default", "")
		return queue.Acked+queue.Dead == 4
	})
	for _, want := range []string{"ran shop.tasks", "ran loaded", "loaded.deferred is not a task", "add its package to INSTALLED_APPS"} {
		worker.Await(want, func() bool { return strings.Contains(worker.Output(), want) })
	}
	if strings.Contains(worker.Output(), "imported shopping") {
		t.Errorf("a job made the worker import a module outside the installed apps:\n%s", worker.Output())
	}
}

func TestDjangoFinishesEveryJobThroughOutages(t *testing.T) {
	p := newDjangoProject(t)
	worker := p.start("manage.py", "skein_worker")
	p.call("enqueue_range(0, 150)")
	p.awaitSQL(worker, "count(*) >= 10 FROM done")

	p.db.stop()
	p.call("enqueue_range(150, 170)")
	worker.Await("a task fails", func() bool { return strings.Contains(worker.Output(), "OperationalError") })
	p.db.start()

	p.call("enqueue_range(170, 250)")
	p.cluster.Kill(1)
	p.call("enqueue_range(250, 300)")
	p.awaitSQL(worker, "count(DISTINCT name) = 300 FROM done")
	p.awaitQueue(worker, "django.default", `"acked":300`)
}

func TestOutboxWhileItsRelayIsKilled(t *testing.T) {
	const (
		kills     = 6
		committed = 600
		topic     = "django.default.normal"
	)
	p := newDjangoProject(t)
	p.cluster.Broker(0).CreateTopic(t, topic, 3, "")
	p.db.run(p.run("-c", "import outbox; print(outbox.SCHEMA)"))
	p.db.run("INSERT INTO skein_outbox (topic, value) VALUES ('not a topic', '1')")
	p.call(fmt.Sprintf("fill_outbox(0, %d)", 2*committed))
	worker := p.start("manage.py", "skein_worker")

	// The trigger holds a relay after it has produced one row, and before its commit takes effect.
	p.db.run(`CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN OLD; END';
		ALTER DATABASE postgres SET client_connection_check_interval = 50`)
	const held = "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query = 'COMMIT')"
	for i := range kills {
		p.db.run(fmt.Sprintf(`CREATE CONSTRAINT TRIGGER hold AFTER DELETE ON skein_outbox INITIALLY DEFERRED
			FOR EACH ROW WHEN (OLD.id > %d) EXECUTE FUNCTION hold()`, 170*(i+1)))
		relay := p.start("outbox.py")
		p.awaitSQL(relay, held)
		relay.Kill()
		p.db.run("DROP TRIGGER hold ON skein_outbox") // waits for the rollback
	}

	p.start("outbox.py")
	p.awaitSQL(p.start("outbox.py"), "count(*) = 0 FROM skein_outbox WHERE error IS NULL")
	p.awaitQueue(worker, "django.default", fmt.Sprintf(`"acked":%d`, committed))
	p.wantSQL("SELECT count(DISTINCT name) FROM done", fmt.Sprint(committed))
	p.wantSQL("SELECT count(*) FROM done WHERE name::int % 2 = 1", "0")
	p.wantSQL("SELECT topic FROM skein_outbox", "not a topic")
	stored := slices.Concat(p.cluster.Broker(0).ReadAll(t, topic, 3)...)
	if len(stored) != committed {
		t.Errorf("the topic has %d jobs, want %d", len(stored), committed)
	}
}
