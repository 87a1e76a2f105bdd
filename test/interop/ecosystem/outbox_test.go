//go:build ecosystem

package ecosystem

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/test/harness"
)

// An outboxScene has one relay, which reaches its broker through a proxy. The proxy acts as if the
// idempotency window ended right after each success, so any repeat of a stored job is a duplicate.
type outboxScene struct {
	t      *testing.T
	python string
	broker *harness.Broker
	db     *postgres
	topic  string
	relay  *harness.Process

	connectOptions string // for the relay's sessions

	// fault gets the requests that carry faultyValue, unless it is nil.
	fault   atomic.Pointer[http.HandlerFunc]
	forward http.Handler
	expired sync.Map // of idempotency keys
}

func (s *outboxScene) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	fault := s.fault.Load()
	encoded := base64.StdEncoding.AppendEncode(nil, []byte(strings.Trim(faultyValue, "'")))
	if fault != nil && bytes.Contains(body, encoded) {
		(*fault)(w, r)
		return
	}
	s.pass(w, r)
}

func (s *outboxScene) pass(w http.ResponseWriter, r *http.Request) {
	key := r.Header.Get("Idempotency-Key")
	if _, isExpired := s.expired.Load(key); isExpired {
		r.Header.Del("Idempotency-Key")
	}
	response := httptest.NewRecorder()
	s.forward.ServeHTTP(response, r)
	if response.Code < http.StatusMultipleChoices {
		s.expired.Store(key, true)
	}
	w.Header().Set("Content-Type", response.Header().Get("Content-Type"))
	w.WriteHeader(response.Code)
	_, _ = response.Body.WriteTo(w) // the relay may be gone
}

// start inserts a row for the given topic and SQL value between two good ones, and starts the relay.
func (s *outboxScene) start(topic, value string, otherHosts ...string) {
	s.db.run(fmt.Sprintf(`INSERT INTO skein_outbox (topic, value) VALUES ('%s', '1'), ('%s', %s), ('%[1]s', '3')`, s.topic, topic, value))
	proxy := httptest.NewServer(s)
	s.t.Cleanup(proxy.Close)
	hosts := append([]string{s.db.host}, otherHosts...)
	cmd := s.command("outbox.py")
	cmd.Env = append(cmd.Env, "SKEIN_URL="+proxy.URL, "DATABASE_URL=postgresql://postgres@"+strings.Join(hosts, ","))
	cmd.Env = append(cmd.Env, "PGOPTIONS="+s.connectOptions)
	s.relay = harness.StartProcess(s.t, "relay", timeout, cmd)
}

func (s *outboxScene) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), s.python, args...)
	cmd.Dir = harness.Root() + "/examples/python"
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+harness.Root()+"/clients/python/src", "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

func (s *outboxScene) setFault(fault http.HandlerFunc) { s.fault.Store(&fault) }

func (s *outboxScene) awaitSQL(condition string) {
	s.relay.Await(condition, func() bool { return s.db.run("SELECT "+condition) == "t" })
}

func (s *outboxScene) awaitOutput(text string) {
	s.relay.Await("it logs "+text, func() bool { return strings.Contains(s.relay.Output(), text) })
}

// stall starts the relay, and runs an action while the broker delays the second of three jobs.
func (s *outboxScene) stall(action func(), otherHosts ...string) {
	var arrived atomic.Bool
	resume := make(chan struct{})
	defer close(resume)
	s.setFault(func(w http.ResponseWriter, r *http.Request) {
		arrived.Store(true)
		<-resume
		s.pass(w, r)
	})
	s.start(s.topic, faultyValue, otherHosts...)
	s.relay.Await("it sends the second job", arrived.Load)
	action()
}

// wantStored waits until no row is pending, and counts the jobs in the topics.
func (s *outboxScene) wantStored(want int, topics ...string) {
	s.awaitSQL("count(*) = 0 FROM skein_outbox WHERE error IS NULL")
	got := 0
	for _, topic := range topics {
		got += len(slices.Concat(s.broker.ReadAll(s.t, topic, 1)...))
	}
	if got != want {
		s.t.Errorf("%d jobs are stored, want %d", got, want)
	}
}

const faultyValue = `'"faulty"'`

func TestOutboxStoresEachJobOnce(t *testing.T) {
	python := harness.Install(t, installDjango) + "/env/bin/python"
	broker := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_TOPIC_AUTO_CREATE": "false"}})
	target, err := url.Parse(broker.URL(harness.AdminPort, ""))
	must(t, err)

	for name, play := range outboxStories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &outboxScene{
				t: t, python: python, broker: broker, db: startPostgres(t), topic: name,
				forward: httputil.NewSingleHostReverseProxy(target),
			}
			broker.CreateTopic(t, s.topic, 1, "")
			schema, err := s.command("-c", "import outbox; print(outbox.SCHEMA)").Output()
			must(t, err)
			s.db.run(string(schema))
			play(s)
		})
	}
}

var outboxStories = map[string]func(*outboxScene){
	"missing-topic": func(s *outboxScene) {
		other := s.topic + ".other"
		s.start(other, "'2'")
		s.awaitSQL("count(*) = 1 FROM skein_outbox")
		s.broker.CreateTopic(s.t, other, 1, "")
		s.wantStored(3, s.topic, other)
	},
	"forbidden-topic": func(s *outboxScene) {
		s.failTopic(func(w http.ResponseWriter, _ *http.Request) { httpd.Refuse(w, http.StatusForbidden, "forbidden") })
	},
	"full-topic": func(s *outboxScene) {
		s.failTopic(func(w http.ResponseWriter, _ *http.Request) { httpd.Refuse(w, http.StatusInsufficientStorage, "full") })
	},
	"full-topic-and-idle-timeout": func(s *outboxScene) {
		s.db.run("ALTER DATABASE postgres SET idle_in_transaction_session_timeout = '1s'")
		s.failTopic(func(w http.ResponseWriter, _ *http.Request) { httpd.Refuse(w, http.StatusInsufficientStorage, "full") })
	},
	"unknown-outcome": func(s *outboxScene) {
		s.failTopic(func(_ http.ResponseWriter, r *http.Request) {
			s.forward.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		})
	},
	"invalid-row": func(s *outboxScene) {
		s.start("not a topic", "'2'")
		s.wantStored(2, s.topic)
	},
	"oversized-row": func(s *outboxScene) {
		s.start(s.topic, "to_json(repeat('x', 20 << 20))")
		s.wantStored(2, s.topic)
	},
	"idle-timeout": func(s *outboxScene) {
		s.db.run("ALTER DATABASE postgres SET idle_in_transaction_session_timeout = '1s'")
		s.stall(func() { s.awaitSQL("count(*) = 0 FROM pg_stat_activity WHERE state = 'idle in transaction'") })
		s.wantStored(3, s.topic)
	},
	"restart": func(s *outboxScene) {
		s.stall(s.db.stop)
		s.awaitOutput("retrying")
		s.db.start()
		s.wantStored(3, s.topic)
	},
	"failover": func(s *outboxScene) {
		successor := harness.FreeHost(s.t)
		s.stall(s.db.stop, successor)
		s.db.host = successor
		s.db.start()
		s.wantStored(3, s.topic)
	},
	"read-only": func(s *outboxScene) {
		s.stall(func() {
			s.db.run("ALTER SYSTEM SET default_transaction_read_only = on; SELECT pg_reload_conf()")
			s.awaitSQL("current_setting('transaction_read_only')::bool")
		})
		s.awaitOutput("read-only")
		s.db.run("ALTER SYSTEM RESET default_transaction_read_only; SELECT pg_reload_conf()")
		s.wantStored(3, s.topic)
	},
	"statement-timeout": func(s *outboxScene) { s.timeOut("statement_timeout", "statement timeout") },
	"lock-timeout":      func(s *outboxScene) { s.timeOut("lock_timeout", "lock timeout") },
}

// failTopic lets the job of another topic fail until the jobs around it are relayed.
func (s *outboxScene) failTopic(fault http.HandlerFunc) {
	other := s.topic + ".other"
	s.broker.CreateTopic(s.t, other, 1, "")
	s.setFault(fault)
	s.start(other, faultyValue)
	s.awaitSQL("count(*) = 1 FROM skein_outbox")
	s.awaitOutput("topic " + other + ": retrying")
	s.fault.Store(nil)
	s.wantStored(3, s.topic, other)
}

// timeOut lets the deletion of the second row wait for a lock, until the relay has logged the error.
func (s *outboxScene) timeOut(setting, message string) {
	s.db.run(`CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN OLD; END';
		CREATE TRIGGER wait BEFORE DELETE ON skein_outbox FOR EACH ROW WHEN (OLD.id = 2) EXECUTE FUNCTION wait()`)
	cmd := exec.CommandContext(s.t.Context(), s.db.bin+"/psql", "-X", "-h", s.db.host, "-U", "postgres",
		"-c", "SELECT pg_advisory_lock(1), pg_sleep(600)")
	holder := harness.StartProcess(s.t, "psql", timeout, cmd)
	const sleeping = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
	holder.Await("it has the lock", func() bool { return s.db.run("SELECT count(*) "+sleeping) == "1" })

	s.connectOptions = fmt.Sprintf("-c %s=200ms", setting)
	s.start(s.topic, "'2'")
	s.awaitOutput(message)
	s.db.run("SELECT pg_terminate_backend(pid) " + sleeping)
	s.wantStored(3, s.topic)
}
