//go:build kafka

package lagmonitor

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/kafka"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Where the Kafka under test listens: for everybody, and for those who log in over TLS, with the file of its certificate.
var broker, guarded, certificate string

var running = flag.String("running", "", "DIR:PORT of a Kafka that start.sh runs already, instead of one for these tests")

func TestMain(m *testing.M) {
	flag.Parse()
	if dir, port, ok := strings.Cut(*running, ":"); ok {
		n, err := strconv.Atoi(port)
		if err != nil {
			fmt.Println(err)
			os.Exit(2)
		}
		listensAt(dir, n)
		os.Exit(m.Run())
	}
	for _, program := range []string{"java", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			fmt.Printf("SKIPPED: no tests against a real Kafka, as there is no %s (install Java 25 and Maven 3.10)\n", program)
			return
		}
	}
	os.Exit(run(m))
}

func listensAt(dir string, port int) {
	broker, guarded = net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), net.JoinHostPort("127.0.0.1", strconv.Itoa(port+2))
	certificate = filepath.Join(dir, "cert.pem")
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "skein-kafka-")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer os.RemoveAll(dir)
	port, err := freePorts()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	listensAt(dir, port)

	server := exec.Command("bash", "start.sh", dir, strconv.Itoa(port))
	server.Stdout, server.Stderr = os.Stdout, os.Stderr
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := server.Start(); err != nil {
		fmt.Println(err)
		return 1
	}
	ended := make(chan error, 1)
	go func() {
		ended <- server.Wait()
		close(ended) // both the wait for startup and the cleanup receive
	}()
	defer func() {
		_ = syscall.Kill(-server.Process.Pid, syscall.SIGKILL)
		<-ended
	}()
	if err := answers(ended); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "kafka.log"))
		fmt.Printf("Kafka does not start: %v\n%s\n", err, log[max(0, len(log)-4000):])
		return 1
	}
	return m.Run()
}

// freePorts returns the first of three consecutive free ports. They lie below the ephemeral range,
// so that no outgoing connection takes one while Kafka starts.
func freePorts() (int, error) {
	free := func(port int) bool {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		return err == nil && l.Close() == nil
	}
	for port := 21000; port < 21300; port += 3 {
		if free(port) && free(port+1) && free(port+2) {
			return port, nil
		}
	}
	return 0, errors.New("no three consecutive free ports")
}

// answers waits until Kafka does, or has ended.
func answers(ended <-chan error) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		return err
	}
	defer cl.Close()
	for range 480 {
		select {
		case err := <-ended:
			return fmt.Errorf("it has ended: %w", err)
		case <-time.After(500 * time.Millisecond):
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err = cl.Ping(ctx)
		cancel()
		if err == nil {
			return nil
		}
	}
	return err
}

// consumer is a member of a group that commits twice a second where commit says, given the round and the end of the partition.
func consumer(t *testing.T, topic, group string, newProtocol bool, commit func(round int, end int64) int64) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	opts := []kgo.Opt{kgo.SeedBrokers(broker), kgo.ClientID("app-" + group), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit()}
	if newProtocol {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		t.Fatal(err)
	}
	admin := kadm.NewClient(cl)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cl.Close()
		for round := 0; ctx.Err() == nil; {
			bounded, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			for bounded.Err() == nil {
				cl.PollFetches(bounded)
			}
			cancel()
			if _, epoch := cl.GroupMetadata(); epoch < 0 {
				continue
			}
			ends, err := admin.ListEndOffsets(ctx, topic)
			if err != nil {
				continue
			}
			offsets := map[string]map[int32]kgo.EpochOffset{topic: {}}
			ends.Each(func(o kadm.ListedOffset) {
				offsets[topic][o.Partition] = kgo.EpochOffset{Epoch: -1, Offset: max(0, commit(round, o.Offset))}
			})
			cl.CommitOffsetsSync(ctx, offsets, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
				if err == nil {
					round++
				}
			})
		}
	}()
	return func() { cancel(); <-done }
}

// before is how many records each partition has from the start, so that a group can be behind.
const before = 1000

// produce writes to both partitions of a new topic until the test ends.
func produce(t *testing.T, topic string) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 2, 1, nil, topic); err != nil {
		t.Fatal(err)
	}
	for i := range 2 * before {
		cl.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(i % 2), Value: []byte("x")}, nil)
	}
	if err := cl.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				for p := range int32(2) {
					cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte("x")}, nil)
				}
			}
		}
	}()
	t.Cleanup(func() { cancel(); <-done; cl.Close() })
}

// monitor runs a source with a state whose windows are short, so that verdicts come within seconds.
func monitor(t *testing.T, mode string) (*lag.State, *kafka.Source) {
	t.Helper()
	state, err := lag.NewState(lag.Config{Cluster: "real", Limits: lag.Limits{Refresh: time.Second, StopAfterLeast: 5 * time.Second, StopAfterMost: 10 * time.Second}})
	if err != nil {
		t.Fatal(err)
	}
	source, err := kafka.New(lag.KafkaSettings{
		Servers: []string{broker}, Mode: mode, OffsetRefresh: time.Second, TopicRefresh: 5 * time.Second, GroupRefresh: 2 * time.Second,
	}, zerolog.New(zerolog.NewTestWriter(t)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- source.Run(ctx, state) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run returned %v", err)
		}
	})
	return state, source
}

// expect waits until the worst verdict on the partitions of a group is one of those wanted, for as long as CI has patience.
func expect(t *testing.T, s *lag.State, group string, want ...lag.Status) lag.GroupStatus {
	t.Helper()
	var got lag.GroupStatus
	for range 1200 {
		got, _ = s.Group(group)
		worst := lag.NotFound
		for _, p := range got.Partitions {
			worst = max(worst, p.Status)
		}
		if slices.Contains(want, worst) {
			return got
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("group %s is %s, want one of %v\n%+v", group, got.Status, want, got)
	return got
}
