//go:build cluster

package libraries

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const recipePartitions = 3

// TestRecipes gives the programs that users copy the faults that they will meet. Each must carry on, or
// stop loudly.
func TestRecipes(t *testing.T) {
	checkStopTimeouts(t)
	p := newProject(t, harness.Root())
	p.installPythonKafkaClient(t)
	p.installNodeKafkaClient(t)

	t.Run("secured", func(t *testing.T) {
		t.Parallel()
		security := harness.NewSecurity(t)
		s := p.newRecipeScene(t, harness.ClusterOptions{Security: security})
		tokenID := s.logIn(security)
		s.start(securedRecipes)
		s.failBrokers()
		s.terminate()
		s.failHandlers()
		s.interruptCall()
		s.signalAgain()
		finishRequest := s.holdRequest()
		s.broker.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/tokens/"+tokenID, "")
		finishRequest()
		for _, r := range s.recipes {
			s.awaitExit(r)
			if r.cmd.ProcessState.ExitCode() <= 0 || !strings.Contains(r.Output(), "401") {
				t.Errorf("%v ended with %v, and must report its revoked token", r.recipe, r.cmd.ProcessState)
			}
		}
	})
	t.Run("open", func(t *testing.T) {
		t.Parallel()
		s := p.newRecipeScene(t, harness.ClusterOptions{})
		s.start(openRecipes)
		s.failBrokers()
		s.terminate()
	})
}

// A recipeScene runs recipes side by side in one cluster. It changes only their addresses, logins and names.
type recipeScene struct {
	*testing.T
	project *project
	cluster *harness.Cluster
	broker  *harness.Broker // one that is up
	recipes []*runningRecipe

	isSecured    bool
	replacements []string // of old and new text
	env          []string
}

type runningRecipe struct {
	recipe // with the names that it has in this scene
	worker
	command []string
	fed     int // records
}

func (p *project) newRecipeScene(t *testing.T, o harness.ClusterOptions) *recipeScene {
	c := harness.StartKafka(t, o)
	s := &recipeScene{T: t, project: p, cluster: c.Cluster, broker: c.Broker(0)}
	bootstrap := strings.Join(c.Bootstrap, ",")
	s.env = []string{"SKEIN_URL=" + urls(s.cluster), "KAFKA_BROKERS=" + bootstrap}
	s.replacements = []string{"127.0.0.1:9092", bootstrap, "port=8000", "port=0"}
	return s
}

// logIn creates the recipes' user, and returns the id of its token.
func (s *recipeScene) logIn(security *harness.Security) string {
	s.broker.Must(s, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/app", `{"password":"password"}`)
	s.broker.Must(s, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls", `{"acls":[
		{"principal":"app","resource":"topic","name":"*","operation":"all"},
		{"principal":"app","resource":"group","name":"*","operation":"all"}]}`)
	var token struct{ ID, Secret string }
	created := s.broker.Must(s, http.StatusCreated, "POST", harness.AdminPort, "/v1/tokens", `{"user":"app"}`)
	check(s.T, json.Unmarshal([]byte(created.Body), &token))
	tokenFile := filepath.Join(s.TempDir(), "token")
	check(s.T, os.WriteFile(tokenFile, []byte(token.Secret), 0o600))
	for _, b := range s.cluster.Live() {
		harness.Eventually(s, timeout, "every broker knows the token", func() bool {
			r, err := b.Do("GET", harness.AdminPort, "/v1/topics", nil, "Authorization", "Bearer "+token.Secret)
			return err == nil && r.Status == http.StatusOK
		})
	}

	s.isSecured = true
	s.env = append(s.env, "NODE_EXTRA_CA_CERTS="+security.CAFile)
	s.replacements = append(s.replacements, "/run/secrets/skein", tokenFile, "/var/run/secrets/skein/token", tokenFile, "ca.crt", security.CAFile)
	s.replacements = append(s.replacements, "https://skein:9250", strings.ReplaceAll(urls(s.cluster), ",", `", "`))
	for i, b := range s.cluster.Live() {
		s.replacements = append(s.replacements, fmt.Sprintf("https://skein-%d:9250", i), b.URL(harness.AdminPort, ""))
	}
	return token.ID
}

func (s *recipeScene) start(recipes []recipe) {
	for i, original := range recipes {
		r := s.prepare(original, fmt.Sprint(filepath.Base(s.Name()), i))
		s.recipes = append(s.recipes, r)
		s.run(r)
	}
	s.carryOn("the start")
	for _, r := range s.recipes {
		if strings.Contains(r.source(s.T), "customer-7") {
			s.broker.WantKeyPartition(s, r.topic, "customer-7")
		}
	}
}

// prepare saves a recipe, and creates its topics.
func (s *recipeScene) prepare(original recipe, suffix string) *runningRecipe {
	r := s.save(original, suffix)
	for _, topic := range []string{r.topic, r.output} {
		if topic != "" {
			s.broker.CreateTopic(s, topic, recipePartitions, `{"partitioner":"murmur2"}`)
		}
	}
	return r
}

// save makes a recipe ready to run. Its names get a suffix.
func (s *recipeScene) save(original recipe, suffix string) *runningRecipe {
	r := &runningRecipe{recipe: original}
	extension := filepath.Ext(cmp.Or(r.block, r.page))
	source := r.source(s.T)
	if s.isSecured {
		source = withLogin(s.T, source, extension)
	}
	replacements := slices.Clone(s.replacements)
	for _, name := range []*string{&r.topic, &r.group, &r.queue, &r.output} {
		if *name != "" {
			replacements = append(replacements, `"`+*name+`"`, `"`+*name+"."+suffix+`"`)
			*name += "." + suffix
		}
	}
	file := filepath.Join(s.project.dir, suffix+extension)
	check(s.T, os.WriteFile(file, []byte(strings.NewReplacer(replacements...).Replace(source)), 0o644))

	switch extension {
	case ".go":
		program := strings.TrimSuffix(file, extension)
		s.project.run(s.T, "go", "build", "-C", harness.Root(), "-ldflags=-s", "-o", program, file)
		r.command = []string{program}
	case ".py":
		r.command = []string{"python3", file}
	default:
		r.command = []string{"node", file}
	}
	return r
}

func (s *recipeScene) run(r *runningRecipe) {
	r.worker = s.project.start(s.T, slices.Concat(s.env, r.command, []string{r.recipe.String()})...) // names it in the log
}

// failBrokers requires progress while each fault lasts. A library moves on to the next broker in its
// list, so the order lets each fault hit the one that it uses.
func (s *recipeScene) failBrokers() {
	c := s.cluster
	for i := range c.Size() {
		s.broker = c.Broker((i + 1) % c.Size())
		c.Stop(s, i)
		s.carryOn(fmt.Sprint("a restart of broker ", i))
		c.Start(s, i)
		c.WaitWhole(s, timeout)
	}

	s.broker = c.Broker(2)
	c.Kill(0)
	s.carryOn("a lost broker")
	c.Start(s, 0)
	c.WaitWhole(s, timeout)

	c.Pause(1)
	s.feedAll()
	for _, r := range s.recipes {
		if !r.isKafka {
			s.awaitFinished(r, "a frozen broker")
		}
	}
	c.Resume(1)
	c.WaitWhole(s, timeout)
	s.carryOn("a frozen broker's return")
}

// terminate sends SIGTERM to each recipe as it gets a backlog, which its successor must finish.
func (s *recipeScene) terminate() {
	for _, r := range s.recipes {
		s.feed(r, cmp.Or(r.value, anyValue), 30)
		check(s.T, r.cmd.Process.Signal(syscall.SIGTERM))
	}
	for _, r := range s.recipes {
		s.awaitExit(r)
		if !r.cmd.ProcessState.Success() {
			s.Errorf("%v ended with %v after SIGTERM", r.recipe, r.cmd.ProcessState)
		}
		s.run(r)
	}
	s.carryOn("SIGTERM")
	for _, r := range s.recipes {
		if r.output == "" {
			continue
		}
		var outputs int
		harness.Eventually(s, timeout, r.output+" shows every commit", func() bool {
			outputs = len(slices.Concat(s.broker.ReadAll(s, r.output, recipePartitions)...))
			return outputs >= r.fed
		})
		if outputs != r.fed {
			s.Errorf("%v wrote %d results for %d records", r.recipe, outputs, r.fed)
		}
	}
}

func (s *recipeScene) failHandlers() {
	for _, r := range s.recipes {
		if r.badValue != "" {
			s.feed(r, r.badValue, 1)
			r.awaitOutput(r.failure)
		}
	}
}

func (s *recipeScene) awaitExit(r *runningRecipe) {
	select {
	case <-r.Done():
	case <-time.After(timeout):
		s.Fatalf("%v keeps running", r.recipe)
	}
}

// carryOn gives each recipe new records, and waits until it has finished them.
func (s *recipeScene) carryOn(fault string) {
	began := time.Now()
	s.feedAll()
	for _, r := range s.recipes {
		s.awaitFinished(r, fault)
	}
	s.Logf("%s took %v", fault, time.Since(began).Round(time.Second))
}

func (s *recipeScene) feedAll() {
	for _, r := range s.recipes {
		s.feed(r, cmp.Or(r.value, anyValue), 2)
	}
}

func (s *recipeScene) awaitFinished(r *runningRecipe, fault string) {
	harness.Eventually(s, timeout, fmt.Sprintf("%v carries on after %s", r.recipe, fault), func() bool {
		s.supervise(r, fault)
		return s.hasFinished(r)
	})
}

func (s *recipeScene) supervise(r *runningRecipe, fault string) {
	select {
	case <-r.Done():
	default:
		return
	}
	isLoud := !r.cmd.ProcessState.Success() && r.Output() != ""
	if !r.mayStop || !isLoud {
		s.Fatalf("%v ended with %v after %s", r.recipe, r.cmd.ProcessState, fault)
	}
	s.Logf("%v stopped loudly after %s", r.recipe, fault)
	s.run(r)
}

// feed adds n records to each partition.
func (s *recipeScene) feed(r *runningRecipe, value string, n int) {
	for partition := range recipePartitions {
		path := fmt.Sprintf("/v1/topic/%s/messages?split=lines&partition=%d", r.topic, partition)
		key := rand.Text()
		harness.Eventually(s, timeout, "the records are stored", func() bool {
			response, err := s.broker.Do("POST", harness.AdminPort, path, []byte(strings.Repeat(value+"\n", n)), "Idempotency-Key", key)
			return err == nil && response.Status == http.StatusOK
		})
		r.fed += n
	}
}

// hasFinished reports whether every record of the recipe's topic is acknowledged or committed.
func (s *recipeScene) hasFinished(r *runningRecipe) bool {
	path := "/v1/groups/" + r.group
	if r.queue != "" {
		path = "/v1/queues/" + r.queue
	}
	var status struct {
		Backlog, Acked int
		Partitions     []struct{ Committed, Lag int }
	}
	response, err := s.broker.Do("GET", harness.AdminPort, path, nil)
	if err != nil || response.Status != http.StatusOK {
		return false
	}
	check(s.T, json.Unmarshal([]byte(response.Body), &status))
	finished, waiting := status.Acked, status.Backlog
	for _, p := range status.Partitions {
		finished += p.Committed
		waiting += p.Lag
	}
	return finished >= r.fed && waiting == 0
}
