//go:build integration

package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

// output collects text from other goroutines.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

func (o *output) await(t *testing.T, text string) {
	t.Helper()
	harness.Eventually(t, 20*time.Second, "output contains "+text, func() bool { return strings.Contains(o.String(), text) })
}

// command is a running CLI process.
type command struct {
	*exec.Cmd
	output
	stdin io.WriteCloser
}

func startCommand(t *testing.T, b *harness.Broker, args string) *command {
	t.Helper()
	binary, err := harness.Binary()
	noError(t, err)
	c := &command{Cmd: exec.CommandContext(limit(t), binary, append(strings.Fields(args), "--broker", b.Host)...)}
	c.Stdout, c.Stderr = &c.output, &c.output
	c.stdin, err = c.StdinPipe()
	noError(t, err)
	noError(t, c.Start())
	t.Cleanup(func() { _ = c.Wait() }) // the test's context has killed it
	return c
}

// finish sends the last input and checks how the command ends.
func (c *command) finish(t *testing.T, input string, code int, text string) {
	t.Helper()
	fmt.Fprint(c.stdin, input)
	c.stdin.Close()
	if err := c.Wait(); c.ProcessState.ExitCode() != code || !strings.Contains(c.output.String(), text) {
		t.Errorf("%v: %v, output %q; want exit code %d and %q", c.Args[1:], err, c.output.String(), code, text)
	}
	if strings.Contains(c.output.String(), "unknown query parameter") {
		t.Errorf("%v: %s", c.Args[1:], c.output.String())
	}
}

// startCommands starts both kinds of CLI producer and a CLI reader, and waits until they use topic t.
func startCommands(t *testing.T, b *harness.Broker) (producers []*command, reader *command) {
	for _, args := range []string{"produce t --receipts", "produce t --receipts --idempotency-key k --batch 1"} {
		c := startCommand(t, b, args)
		fmt.Fprintln(c.stdin, "old")
		c.await(t, "offset")
		producers = append(producers, c)
	}
	reader = startCommand(t, b, "consume t --follow")
	reader.await(t, "old")
	return producers, reader
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, b *harness.Broker, cfg client.Config) *client.Client {
	cfg.Servers = append(cfg.Servers, b.Host)
	c, err := client.New(cfg)
	noError(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// startSender sends a record with key x to topic t, and returns a function that sends another.
func startSender(t *testing.T, c *client.Client) func() (client.Receipt, error) {
	p, err := c.Producer(client.ProducerConfig{})
	noError(t, err)
	send := func() (client.Receipt, error) {
		receipts, err := p.Send(limit(t), client.Record{Topic: "t", Key: []byte("x"), Value: []byte("old")})
		return receipts[0], err
	}
	_, err = send()
	noError(t, err)
	return send
}

// startReading takes one record. The returned function skips the remaining "old" records and
// returns the error that follows them, or nil if another record does.
func startReading(t *testing.T, records iter.Seq2[*client.Record, error]) func() error {
	next, stop := iter.Pull2(records)
	t.Cleanup(stop)
	_, err, _ := next()
	noError(t, err)
	return func() error {
		for {
			if r, err, _ := next(); r == nil || string(r.Value) != "old" {
				return err
			}
		}
	}
}

func startGroup(t *testing.T, c *client.Client, group string) func() error {
	k, err := c.Consumer(client.ConsumerConfig{Group: group, Topics: []string{"t"}, StartAt: client.Earliest,
		Commit: client.ManualCommit, MaxWait: 200 * time.Millisecond})
	noError(t, err)
	return startReading(t, k.Records(limit(t)))
}

func wantRecords(t *testing.T, b *harness.Broker, want int) {
	t.Helper()
	if records, _, _ := b.ReadPartition(t, "t", 0, 0); len(records) != want {
		t.Errorf("%s holds %d records, want %d", b.Host, len(records), want)
	}
}

// Behind a port forward, the remote cluster advertises addresses that lead to a local one.
func TestClustersWithTheSameBrokerNames(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	local := harness.Start(t, harness.Options{})
	remote := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_ADVERTISE": local.Host}})
	local.CreateTopic(t, "t", 1, "")
	remote.CreateTopic(t, "t", 1, "")
	lines := strings.Repeat("remote\n", 100)
	startCommand(t, remote, "produce t").finish(t, lines, 0, "")
	startCommand(t, remote, "consume t").finish(t, "", 0, lines)
	startCommand(t, remote, "consume t -g g -n 100").finish(t, "", 0, lines)

	view, err := remote.Cluster()
	noError(t, err)
	startSender(t, connect(t, remote, client.Config{Servers: []string{local.Host}, ClusterID: view.ClusterID}))
	if err := connect(t, local, client.Config{ClusterID: view.ClusterID}).Ping(limit(t)); !errors.Is(err, client.ErrClusterMismatch) {
		t.Errorf("ping of the wrong cluster: %v", err)
	}
	wantRecords(t, remote, 101)
	wantRecords(t, local, 0)
}

func TestClusterReplacedAtTheSameAddress(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	b.CreateTopic(t, "t", 1, "")
	c := connect(t, b, client.Config{})
	send := startSender(t, c)
	b.Kill()
	b = harness.Start(t, harness.Options{Host: b.Host, Dir: b.Dir})
	_, err := send()
	noError(t, err) // a restart keeps the cluster id

	read := startReading(t, c.Read(limit(t), "t", 0, client.FromEarliest()))
	consume := startGroup(t, connect(t, b, client.Config{Via: client.Through}), "g")
	producers, reader := startCommands(t, b)
	b.Kill()
	b = harness.Start(t, harness.Options{Host: b.Host})
	b.CreateTopic(t, "t", 1, "")

	_, err = send()
	for name, err := range map[string]error{"send": err, "read": read(), "consume": consume()} {
		if !errors.Is(err, client.ErrClusterMismatch) {
			t.Errorf("%s: %v, want ErrClusterMismatch", name, err)
		}
	}
	for _, cmd := range append(producers, reader) {
		cmd.finish(t, "new\n", 1, "belongs to cluster")
	}
	wantRecords(t, b, 0)
}

func TestRecreatedTopic(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	// A waiting read notices the deletion when its wait ends.
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_MAX_POLL_WAIT": "1s"}})
	b.CreateTopic(t, "t", 1, "")
	var producerLog, consumerLog output
	logTo := func(o *output) client.Config { return client.Config{Logger: slog.New(slog.NewTextHandler(o, nil))} }
	send := startSender(t, connect(t, b, logTo(&producerLog)))
	consume := startGroup(t, connect(t, b, logTo(&consumerLog)), "following")
	sendPinned := startSender(t, connect(t, b, client.Config{PinTopics: true}))
	consumePinned := startGroup(t, connect(t, b, client.Config{PinTopics: true}), "pinned")
	c := connect(t, b, client.Config{})
	// The reader prefetches one response. With one batch in each, it is idle during the re-creation.
	read := startReading(t, c.Read(limit(t), "t", 0, client.FromEarliest().MaxBytes(1)))
	producers, reader := startCommands(t, b)

	b.Must(t, 204, "DELETE", harness.AdminPort, "/v1/topics/t", "")
	b.CreateTopic(t, "t", 1, "")
	for range 8 { // the old offsets are valid in the new topic
		b.MustProduce(t, "t", "x", "new")
	}

	_, err := sendPinned()
	for name, err := range map[string]error{"pinned send": err, "read": read(), "pinned consumer": consumePinned()} {
		if !errors.Is(err, client.ErrTopicChanged) || !errors.Is(err, client.ErrUnknownTopic) {
			t.Errorf("%s: %v, want ErrTopicChanged", name, err)
		}
	}
	wantRecords(t, b, 8)
	startReading(t, c.Read(limit(t), "t", 0, client.FromEarliest())) // a new Read uses the new topic
	reader.finish(t, "", 1, "topic")
	for _, cmd := range producers {
		cmd.finish(t, "new\n", 0, "re-created")
	}
	noError(t, consume())
	consumerLog.await(t, "re-created")

	b.Must(t, 204, "DELETE", harness.AdminPort, "/v1/topics/t", "")
	b.CreateTopic(t, "t", 12, "")
	if r, err := send(); err != nil || r.Partition != 10 {
		t.Errorf("send after the partition count changed: %+v, %v; want partition 10", r, err)
	}
	producerLog.await(t, "re-created")
}
