//go:build cluster

package libraries

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const (
	longJobsGuide = "docs/jobs/long-jobs.md"
	answerLease   = "4s"
	// wordsPerLease is the most that the models write during answerLease.
	wordsPerLease = 20
)

// TestStreamedAnswers runs the recipe for long jobs, with its worker and backend in each language.
// The same two answers grow through every disturbance.
func TestStreamedAnswers(t *testing.T) {
	p := newProject(t, harness.Root())
	security := harness.NewSecurity(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Security: security})
	c.Broker(0).Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/app", `{"password":"password of app"}`)
	c.Broker(0).Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls", `{"acls":[
		{"principal":"app","resource":"topic","name":"*","operation":"all"},
		{"principal":"app","resource":"group","name":"*","operation":"all"}]}`)
	apps := []*answerApp{
		p.startAnswerApp(t, c, security, "python3", "py"),
		p.startAnswerApp(t, c, security, "node", "js"),
	}
	each := func(step func(*answerApp)) {
		for _, a := range apps {
			step(a)
		}
	}

	each((*answerApp).ask)
	each(func(a *answerApp) { a.long.awaitWords(3 * wordsPerLease) })
	each((*answerApp).reload)
	each((*answerApp).deploy)
	each((*answerApp).kill)
	for i := range c.Size() { // one of them leads each partition
		c.Kill(i)
		each((*answerApp).awaitProgress)
		c.Start(t, i)
		c.WaitWhole(t, timeout)
	}
	each((*answerApp).cancelWithSuccessor)
	each((*answerApp).failForGood)
	each((*answerApp).finish)
}

// An answerApp is the recipe in one language, with topics and a queue of its own.
//
// Its model writes words of the form "NUMBER🧶PID", so each attempt's words differ. It stops once it
// has five, and the file with the question's name exists in $GATES. The question "doomed" then fails
// for good. The model prints "begin QUESTION" and "end QUESTION".
type answerApp struct {
	*testing.T
	project     *project
	cluster     *harness.Cluster
	interpreter string
	language    string // the extension of its files
	dir         string // of its programs and gates
	env         []string

	worker        worker
	long, stopped *answerPage
}

func (p *project) startAnswerApp(t *testing.T, c *harness.Cluster, security *harness.Security, interpreter, language string) *answerApp {
	a := &answerApp{T: t, project: p, cluster: c, interpreter: interpreter, language: language}
	a.dir = filepath.Join(p.dir, "answers-"+language)
	a.env = []string{"GATES=" + a.dir, "SSL_CERT_FILE=" + security.CAFile, "NODE_EXTRA_CA_CERTS=" + security.CAFile}
	check(t, os.CopyFS(a.dir, os.DirFS("testdata/answers")))

	login := map[string]string{"py": `auth=("app", "password of app")`, "js": `{ auth: { user: "app", password: "password of app" } }`}
	edits := strings.NewReplacer(
		`"http://127.0.0.1:9250"`, fmt.Sprintf("%q, %s", urls(c), login[language]),
		`"https://127.0.0.1:9250"`, strconv.Quote(urls(c)),
		`"answer"`, strconv.Quote(a.name("answer")),
		`"answers"`, strconv.Quote(a.name("answers")),
		`"prompts"`, strconv.Quote(a.name("prompts")),
		"stop_timeout=20", "stop_timeout=1",
		"stopTimeoutMs: 20_000", "stopTimeoutMs: 1000",
	)
	for _, file := range []string{"worker." + language, "backend." + language, "page.js"} {
		source := edits.Replace(recipe{page: longJobsGuide, block: file}.source(t))
		check(t, os.WriteFile(filepath.Join(a.dir, file), []byte(source), 0o644))
	}

	b := c.Broker(0)
	b.CreateTopic(t, a.name("prompts"), 3, "")
	b.CreateTopic(t, a.name("answers"), 3, "")
	settings := fmt.Sprintf(`{"topics":[%q],"ordering":"latest","lease":%q}`, a.name("prompts"), answerLease)
	b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/"+a.name("answer"), settings)

	backend := a.start(interpreter, "serve_tokens."+language)
	port := awaitMatch(backend, regexp.MustCompile(`port (\d+)\.`))[1]
	a.env = append(a.env, "BACKEND=http://127.0.0.1:"+port)
	a.startWorker()
	return a
}

func (a *answerApp) name(base string) string { return base + "-" + a.language }

func (a *answerApp) start(interpreter, file string, env ...string) worker {
	program := []string{interpreter, filepath.Join(a.dir, file)}
	return a.project.start(a.T, slices.Concat(a.env, env, program)...)
}

func (a *answerApp) startWorker() { a.worker = a.start(a.interpreter, "worker."+a.language) }

func (a *answerApp) openGate(question string) {
	check(a.T, os.WriteFile(filepath.Join(a.dir, question), nil, 0o644))
}

// enqueue stores a question, and opens its page.
func (a *answerApp) enqueue(conversation, question string) *answerPage {
	var stored [1]struct{ ID string }
	path := fmt.Sprintf("/v1/topic/%s/messages?partitionKey=%s", a.name("prompts"), conversation)
	a.cluster.Broker(0).MustJSON(a, &stored, "POST", harness.AdminPort, path, strconv.Quote(question), "Accept", "application/json")
	return a.openPage(stored[0].ID)
}

func (a *answerApp) jobPath(page *answerPage) string {
	return "/v1/queues/" + a.name("answer") + "/jobs/" + page.jobID
}

func (a *answerApp) ask() {
	a.long = a.enqueue("ann", "long")
	a.stopped = a.enqueue("bob", "stopped")
}

// awaitProgress waits until both pages show more words than can have been on their way.
func (a *answerApp) awaitProgress() {
	want := []int{a.long.words() + 5, a.stopped.words() + 5}
	a.long.awaitWords(want[0])
	a.stopped.awaitWords(want[1])
}

func (a *answerApp) reload() {
	shown := a.long.words()
	a.long.Kill()
	a.long = a.openPage(a.long.jobID)
	a.long.awaitWords(shown + 1)
}

func (a *answerApp) deploy() {
	a.worker.stop(a.T, syscall.SIGTERM)
	a.startWorker()
	a.worker.awaitOutput("begin long")
	a.awaitProgress()

	var job struct{ Deliveries int }
	a.cluster.Broker(0).MustJSON(a, &job, "GET", harness.AdminPort, a.jobPath(a.long), "")
	if job.Deliveries != 1 {
		a.Errorf("%s: after a deployment, the job has had %d deliveries", a.language, job.Deliveries)
	}
}

func (a *answerApp) kill() {
	a.worker.Kill()
	a.startWorker()
	a.worker.awaitOutput("begin long")
	a.awaitProgress()
}

// cancelWithSuccessor asks twice more while an answer is running, and then stops that answer.
func (a *answerApp) cancelWithSuccessor() {
	replaced := a.enqueue("bob", "replaced")
	successor := a.enqueue("bob", "successor")
	a.openGate("successor")
	a.cluster.Broker(0).Must(a, http.StatusOK, "POST", harness.AdminPort, a.jobPath(a.stopped)+"/cancel?force=true", "")

	a.wantEnd(a.stopped, "canceled")
	a.wantWords(a.wantEnd(replaced, "replaced"), 0)
	a.wantWords(a.wantEnd(successor, "acked"), 5)
	before, _, _ := strings.Cut(a.worker.Output(), "begin successor")
	if strings.Count(before, "begin stopped") != strings.Count(before, "end stopped") {
		a.Errorf("%s: the successor began beside the canceled job:\n%s", a.language, a.worker.Output())
	}
}

func (a *answerApp) failForGood() {
	a.openGate("doomed")
	a.wantWords(a.wantEnd(a.enqueue("eve", "doomed"), "dead"), 5)
}

func (a *answerApp) finish() {
	a.openGate("long")
	words := a.wantEnd(a.long, "acked")
	writers := map[string]bool{}
	for _, word := range words {
		_, pid, _ := strings.Cut(word, "🧶")
		writers[pid] = true
	}
	if len(writers) != 3 {
		a.Errorf("%s: the answer is not the work of all three workers: %s", a.language, words)
	}

	var results []string
	for _, partition := range a.cluster.Broker(0).ReadAll(a, a.name("answers"), 3) {
		for _, record := range partition {
			var value struct{ Result string }
			check(a.T, json.Unmarshal(record.Value, &value))
			if string(record.Key) == strconv.Quote(a.long.jobID) && value.Result != "" {
				results = append(results, value.Result)
			}
		}
	}
	if len(results) != 1 || results[0] != strings.Join(words, " ")+" " {
		a.Errorf("%s: the page shows %s, but the results are %q", a.language, words, results)
	}
}

// wantEnd returns the words with which a page ends. None may be missing or repeated, and a page that
// is opened afterwards must end with the same.
func (a *answerApp) wantEnd(page *answerPage, state string) []string {
	a.Helper()
	end := page.awaitEnd()
	if end.state != state {
		a.Errorf("%s: the job ended as %s, want %s", a.language, end.state, state)
	}
	if later := a.openPage(page.jobID).awaitEnd(); later != end {
		a.Errorf("%s: a page ended with %v, and after a reload with %v", a.language, end, later)
	}
	words := strings.Fields(end.text)
	for i, word := range words {
		if !strings.HasPrefix(word, fmt.Sprint(i+1, "🧶")) {
			a.Fatalf("%s: word %d is wrong: %s", a.language, i+1, end.text)
		}
	}
	return words
}

func (a *answerApp) wantWords(words []string, count int) {
	a.Helper()
	if len(words) != count {
		a.Errorf("%s: the text is %s, want %d words", a.language, words, count)
	}
}

// An answerPage is the recipe's page, in Node. testdata/answers/view.js prints what it shows.
type answerPage struct {
	worker
	jobID string
}

type answerEnd struct{ state, text string }

var (
	pageWords = regexp.MustCompile(`(?m)^words \d+$`)
	pageEnd   = regexp.MustCompile(`(?m)^end (\w+): (.*)\.$`)
)

func (a *answerApp) openPage(jobID string) *answerPage {
	return &answerPage{a.start("node", "page.js", "JOB_ID="+jobID), jobID}
}

// words returns how many words the page shows. It prints a line for each.
func (p *answerPage) words() int { return len(pageWords.FindAllString(p.Output(), -1)) }

func (p *answerPage) awaitWords(count int) {
	p.Await(fmt.Sprintf("it shows %d words", count), func() bool { return p.words() >= count })
}

// awaitEnd closes the page once it has learned of the job's end.
func (p *answerPage) awaitEnd() answerEnd {
	match := awaitMatch(p.worker, pageEnd)
	p.Kill()
	return answerEnd{match[1], match[2]}
}

func awaitMatch(w worker, pattern *regexp.Regexp) []string {
	w.Await("it prints "+pattern.String(), func() bool { return pattern.MatchString(w.Output()) })
	return pattern.FindStringSubmatch(w.Output())
}
