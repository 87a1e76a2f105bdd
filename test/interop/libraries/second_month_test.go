//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// mailsPerBatch is how many customers a service has. Each gets one mail of every batch.
const mailsPerBatch = 6

// A mailService is one of the programs in testdata/month, with its own topic and queue. It takes the
// arguments "work QUEUE" or "enqueue BATCH COUNT DELAY_SECONDS". Its handler prints "sent BATCH-N", or
// "failed BATCH-N" while the file $OUTAGE exists.
type mailService struct {
	name    string // of its topic and its queue
	program []string
	workers []worker // only the last one is running
}

func (s *mailService) count(outcome, batch string, customer int) (n int) {
	for _, w := range s.workers {
		n += strings.Count(w.Output(), fmt.Sprintf("%s %s-%d\n", outcome, batch, customer))
	}
	return n
}

func (s *mailService) worker() worker { return s.workers[len(s.workers)-1] }

// month is a secured cluster with a service in each language. They go through its events together.
type month struct {
	*testing.T
	project  *project
	cluster  *harness.Cluster
	services []*mailService
	outage   string
}

// TestSecondMonth sets nothing on a topic, a queue or a worker. A few seconds of retention stand for a week.
func TestSecondMonth(t *testing.T) {
	m := startMonth(t)
	m.startWorkers()
	m.send("welcome")

	m.pauseBeyondTheRetention()
	m.surviveAnOutage()
	m.replayBesideReminders()
	m.tryToRename()
	for _, s := range m.services {
		m.call(http.StatusOK, "PATCH", "/v1/topics/"+s.name, `{"partitions":24}`)
	}
	m.send("grown")
	m.cluster.Kill(0)
	m.cluster.WaitServing(t, timeout)
	m.send("failover")
	m.sendRemindersNow()

	m.stopWorkers()
	runs := map[string]int{"welcome": 1, "paused": 1, "outage": 1, "reminder": 1, "invoice": 2, "grown": 1, "failover": 1}
	for _, s := range m.services {
		for batch, want := range runs {
			for customer := range mailsPerBatch {
				if got := s.count("sent", batch, customer); got != want {
					t.Errorf("%s sent %s-%d %d times, want %d", s.name, batch, customer, got, want)
				}
			}
		}
	}
}

func startMonth(t *testing.T) *month {
	security := harness.NewSecurity(t)
	m := &month{T: t, project: newProject(t, harness.Root()), outage: filepath.Join(t.TempDir(), "outage")}
	m.cluster = harness.StartCluster(t, harness.ClusterOptions{Security: security, Env: map[string]string{"SKEIN_RETENTION_AGE": "2s"}})
	m.call(http.StatusNoContent, "PUT", "/v1/users/shop", `{"password":"password"}`)
	m.call(http.StatusNoContent, "POST", "/v1/acls", `{"acls":[
		{"principal":"shop","resource":"topic","name":"*","operation":"write"},
		{"principal":"shop","resource":"topic","name":"*","operation":"read"},
		{"principal":"shop","resource":"group","name":"*","operation":"read"}]}`)
	for name, file := range map[string]string{"python": "mail_service.py", "typescript": "mail_service.js", "go": "mail_service.go"} {
		m.call(http.StatusCreated, "POST", "/v1/topics", fmt.Sprintf(`{"name":%q}`, name))
		env := []string{
			"SKEIN_URL=" + urls(m.cluster), "TOPIC=" + name, "OUTAGE=" + m.outage,
			"CA_FILE=" + security.CAFile, "NODE_EXTRA_CA_CERTS=" + security.CAFile, "SSL_CERT_FILE=" + security.CAFile,
		}
		command := m.project.programCommand(t, filepath.Join("month", file), unreleased)
		m.services = append(m.services, &mailService{name: name, program: slices.Concat(env, command)})
	}
	return m
}

// admin returns a broker that is never killed.
func (m *month) admin() *harness.Broker { return m.cluster.Broker(1) }

func (m *month) call(status int, method, path, body string) {
	m.Helper()
	m.admin().Must(m, status, method, harness.AdminPort, path, body)
}

type mailCounts struct{ Backlog, Delayed, Dead, Lost int }

// counts ends the test if a job is dead or lost.
func (m *month) counts(s *mailService) (c mailCounts) {
	m.admin().MustJSON(m, &c, "GET", harness.AdminPort, "/v1/queues/"+s.name, "")
	if c.Dead+c.Lost > 0 {
		m.Fatalf("the queue of %s has %+v", s.name, c)
	}
	return c
}

func (m *month) start(s *mailService, queue string) worker {
	return m.project.start(m.T, slices.Concat(s.program, []string{"work", queue})...)
}

func (m *month) startWorkers() {
	for _, s := range m.services {
		s.workers = append(s.workers, m.start(s, s.name))
		s.worker().Await("its queue exists", func() bool { return backlog(m.admin(), s.name) >= 0 })
	}
}

func (m *month) stopWorkers() {
	for _, s := range m.services {
		s.worker().stop(m.T, syscall.SIGTERM)
	}
}

func (m *month) enqueue(batch string, delay time.Duration) {
	arguments := []string{"enqueue", batch, strconv.Itoa(mailsPerBatch), strconv.Itoa(int(delay.Seconds()))}
	for _, s := range m.services {
		m.project.run(m.T, slices.Concat(s.program, arguments)...)
	}
}

// await waits until each mail of a batch has had an outcome so many times, and its result is stored.
func (m *month) await(outcome, batch string, times int) {
	for _, s := range m.services {
		for customer := range mailsPerBatch {
			s.worker().Await(fmt.Sprintf("%s %s-%d", outcome, batch, customer), func() bool {
				return m.counts(s).Backlog == 0 && s.count(outcome, batch, customer) >= times
			})
		}
		s.worker().Await("the results are stored", func() bool { return m.counts(s).Backlog == 0 })
	}
}

func (m *month) send(batch string) {
	m.enqueue(batch, 0)
	m.await("sent", batch, 1)
}

// outlastTheRetention returns once retention has twice deleted a new record of a topic without a queue.
// It has then had a whole pass over every older record.
func outlastTheRetention(t *testing.T, b *harness.Broker, topic string) {
	b.CreateTopic(t, topic, 1, "")
	for deleted := range int64(2) {
		b.MustProduce(t, topic, "", "1")
		harness.Eventually(t, timeout, "retention", func() bool { return b.Topic(t, topic).Logs[0].Start > deleted })
	}
}

func (m *month) pauseBeyondTheRetention() {
	m.stopWorkers()
	m.enqueue("paused", 0)
	outlastTheRetention(m.T, m.admin(), "during-pause")
	m.startWorkers()
	m.await("sent", "paused", 1)
}

func (m *month) surviveAnOutage() {
	check(m.T, os.WriteFile(m.outage, nil, 0o644))
	m.enqueue("outage", 0)
	m.await("failed", "outage", 5)
	check(m.T, os.Remove(m.outage))
	m.await("sent", "outage", 1)
}

func (m *month) replayBesideReminders() {
	m.enqueue("reminder", 14*24*time.Hour)
	beforeInvoices := time.Now().Format(time.RFC3339Nano)
	m.send("invoice")
	for _, s := range m.services {
		m.call(http.StatusOK, "POST", "/v1/groups/"+s.name+"/seek", fmt.Sprintf(`{"topic":%q,"to":"time","time":%q}`, s.name, beforeInvoices))
	}
	m.await("sent", "invoice", 2)
}

func (m *month) tryToRename() {
	for _, s := range m.services {
		renamed := m.start(s, "send-"+s.name)
		cause := "because another queue reads topic " + s.name
		harness.Eventually(m, timeout, "the rejection", func() bool { return strings.Contains(renamed.Output(), cause) })
		<-renamed.Done()
		if renamed.cmd.ProcessState.Success() || strings.Contains(renamed.Output(), "sent ") {
			m.Errorf("the renamed worker ended with %v, and printed:\n%s", renamed.cmd.ProcessState, renamed.Output())
		}
	}
}

// sendRemindersNow stands for the end of their two weeks.
func (m *month) sendRemindersNow() {
	for _, s := range m.services {
		var waiting struct{ Jobs []struct{ ID string } }
		m.admin().MustJSON(m, &waiting, "GET", harness.AdminPort, "/v1/queues/"+s.name+"/jobs?state=waiting", "")
		if len(waiting.Jobs) != mailsPerBatch {
			m.Fatalf("%s has %d reminders", s.name, len(waiting.Jobs))
		}
		for _, job := range waiting.Jobs {
			m.call(http.StatusOK, "POST", "/v1/queues/"+s.name+"/jobs/"+job.ID+"/retry", "")
		}
	}
	m.await("sent", "reminder", 1)
}
