package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"golang.org/x/sync/errgroup"
)

// fillers is how many objects are created at a time.
const fillers = 16

// A cluster is one broker process, with its clients.
type cluster struct {
	plan    *plan
	binary  string
	dir     string // the working directory of the broker and of commands
	process *exec.Cmd
	names   map[string]string // the values of placeholders

	url           string
	authorization string
	token         string // for commands
	http          *http.Client
	kafka         *kgo.Client
	interpreter   *interpreter // of the latest run that has needed one

	runs int // numbers the temporary objects
}

// startCluster starts a broker on free ports of the loopback interface. Authentication is optional, so
// that it has users and ACLs, and SQS requests need no signature.
func startCluster(binary, dir string, p *plan) (*cluster, error) {
	store := filepath.Join(dir, "store")
	if err := os.MkdirAll(store, 0o700); err != nil {
		return nil, err
	}
	password := rand.Text()
	files := maps.Clone(p.Files)
	files["password.txt"] = password
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return nil, err
		}
	}
	logFile, err := os.Create(filepath.Join(dir, "broker.log"))
	if err != nil {
		return nil, err
	}
	defer logFile.Close()

	c := &cluster{plan: p, binary: binary, dir: dir, names: maps.Clone(p.Names)}
	c.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+password))
	c.http = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: fillers}}
	c.process = exec.Command(binary, "dev", "--free-ports", "--data", "data", "--log-level", "error",
		"--auth", "optional", "--admin-password-file", "password.txt", "--archive-url", "file://"+store, "--backup-interval", "6h")
	c.process.Dir = dir
	c.process.Env = []string{"HOME=" + dir}
	c.process.Stderr = logFile
	c.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err := c.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.process.Start(); err != nil {
		return nil, err
	}

	var addresses struct{ URL, Kafka, MetricsURL string }
	err = json.NewDecoder(stdout).Decode(&addresses)
	if err == nil {
		login := plain.Auth{User: "operator", Pass: p.Names["operator_password"]}
		c.kafka, err = kgo.NewClient(kgo.SeedBrokers(addresses.Kafka), kgo.SASL(login.AsMechanism()))
	}
	if err != nil {
		c.stop()
		logged, _ := os.ReadFile(logFile.Name())
		return nil, fmt.Errorf("start %s: %w: %s", binary, err, logged)
	}
	c.url = addresses.URL
	c.names["url"] = addresses.URL
	c.names["sqs_url"] = addresses.URL + "/000000000000"
	c.names["metrics_url"] = addresses.MetricsURL
	c.names["thousand"] = randomRecords(1000)
	return c, nil
}

// randomRecords returns JSON values of about 200 bytes.
func randomRecords(count int) string {
	var records strings.Builder
	for i := range count {
		fmt.Fprintf(&records, `{"n":%d,"id":%q,"text":%q} `, i, rand.Text(), strings.Repeat(rand.Text(), 6))
	}
	return records.String()
}

func (c *cluster) stop() {
	if c.kafka != nil {
		c.kafka.Close()
	}
	_ = c.process.Process.Kill() // its data is not needed
	_ = c.process.Wait()
}

// populate creates the plan's objects, and logs in as the user whose token the setup has created.
func (c *cluster) populate(ctx context.Context, size int) error {
	setup := c.newScript(0)
	if err := setup.run(ctx, c.plan.Setup...); err != nil {
		return err
	}
	token, err := setup.expand("$secret")
	if err != nil {
		return err
	}
	c.token = token
	c.authorization = "Bearer " + token

	for _, kind := range c.plan.Population {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(fillers)
		if kind.InOrder {
			group.SetLimit(1)
		}
		for i := range max(1, size/max(1, kind.Every)) {
			group.Go(func() error { return c.newScript(i).run(ctx, kind.Steps...) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	if err := c.writeApplyFiles(size); err != nil {
		return err
	}
	c.names["recent"] = time.Now().UTC().Format(time.RFC3339Nano)
	return c.newScript(0).run(ctx, c.plan.Finish...)
}

// writeApplyFiles declares the queues and their topics as they already are.
func (c *cluster) writeApplyFiles(size int) error {
	topics := "topics:\n"
	queues := "queues:\n"
	for i := range size {
		n := strconv.Itoa(i)
		topics += "  - {name: jobs-" + n + ", partitions: 3}\n"
		queues += "  - {name: queue-" + n + ", topics: [jobs-" + n + "]}\n"
	}
	if err := os.WriteFile(filepath.Join(c.dir, "topics.yaml"), []byte(topics), 0o600); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.dir, "skein.yaml"), []byte(topics+queues), 0o600)
}
