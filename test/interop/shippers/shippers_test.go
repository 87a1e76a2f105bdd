//go:build ecosystem

package shippers

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	timeout    = 2 * time.Minute
	partitions = 12
	hosts      = 24
)

func TestMain(m *testing.M) { harness.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// unpacked returns the one path in the unpacked packages that matches pattern.
func unpacked(t *testing.T, pattern string) string {
	t.Helper()
	root := os.Getenv("SKEIN_SHIPPERS")
	paths, _ := filepath.Glob(filepath.Join(root, pattern))
	if root == "" || len(paths) != 1 {
		t.Fatalf("SKEIN_SHIPPERS has %d matches for %s; run bash .ci/run shippers", len(paths), pattern)
	}
	return paths[0]
}

// guideConfig returns the guide's block in the given language, with pairs of texts replaced.
func guideConfig(t *testing.T, language string, replacements ...string) string {
	t.Helper()
	guide, err := os.ReadFile("../../../docs/streams/shippers.md")
	must(t, err)
	_, rest, found := strings.Cut(string(guide), "```"+language+"\n")
	if !found {
		t.Fatalf("the guide has no block for %s", language)
	}
	config, _, _ := strings.Cut(rest, "```")
	return strings.NewReplacer(replacements...).Replace(config)
}

// A startFunc starts a shipper that reads logFile, and sends to addrs in place of the guide's brokers.
type startFunc func(t *testing.T, logFile string, addrs []string)

func startSyslogNG(t *testing.T, logFile string, addrs []string) {
	dir := t.TempDir()
	config := guideConfig(t, "syslog-ng", "/var/log/app.log", logFile, "skein-0:9250", addrs[0], "skein-1:9250", addrs[1], "skein-2:9250", addrs[2])
	must(t, os.WriteFile(dir+"/conf", []byte(config), 0o600))
	cmd := exec.CommandContext(t.Context(), unpacked(t, "usr/sbin/syslog-ng"), "--foreground", "--stderr", "--no-caps",
		"--module-path", unpacked(t, "usr/lib/syslog-ng/[0-9]*"),
		"--cfgfile", dir+"/conf", "--persist-file", dir+"/persist", "--pidfile", dir+"/pid", "--control", dir+"/control")
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+unpacked(t, "usr/lib/syslog-ng"))
	harness.StartProcess(t, "syslog-ng", timeout, cmd)
}

func startRsyslog(t *testing.T, logFile string, addrs []string) {
	dir := t.TempDir()
	config := guideConfig(t, "rsyslog", "/var/log/app.log", logFile, "skein-0:9092", addrs[0], "skein-1:9092", addrs[1], "skein-2:9092", addrs[2])
	// As in Debian's rsyslog.conf, there is a work directory and a default rule. Its own messages stay in the process.
	prefix := fmt.Sprintf("global(workDirectory=%q processInternalMessages=\"on\")\n*.* %s/messages\n", dir, dir)
	must(t, os.WriteFile(dir+"/conf", []byte(prefix+config), 0o600))
	cmd := exec.CommandContext(t.Context(), unpacked(t, "usr/sbin/rsyslogd"), "-n", "-f", dir+"/conf", "-i", dir+"/pid",
		"-M", unpacked(t, "usr/lib/*-linux-gnu/rsyslog"))
	harness.StartProcess(t, "rsyslog", timeout, cmd)
}

// appLog is a log file in the format of RFC 5424, whose lines have consecutive numbers as their messages.
type appLog struct {
	file    *os.File
	written atomic.Int64
}

func newAppLog(t *testing.T) *appLog {
	file, err := os.Create(filepath.Join(t.TempDir(), "app.log"))
	must(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return &appLog{file: file}
}

func hostOf(line int) string { return fmt.Sprint("web-", line%hosts) }

func (l *appLog) write(t *testing.T, lines int) {
	var text strings.Builder
	for range lines {
		n := int(l.written.Add(1)) - 1
		fmt.Fprintf(&text, "<14>1 %s %s app - - - %d\n", time.Now().Format(time.RFC3339), hostOf(n), n)
	}
	if _, err := l.file.WriteString(text.String()); err != nil {
		t.Error(err)
	}
}

// writeSteadily writes 500 lines a second until stop is called.
func (l *appLog) writeSteadily(t *testing.T) (stop func()) {
	stopping := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-tick:
				l.write(t, 10)
			case <-stopping:
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopping)
		writer.Wait()
	})
}

// topicReader checks that each record is one line, and that no line overtakes another of its host.
type topicReader struct {
	offsets        [partitions]int64
	partitionOf    map[string]int
	received       [hosts]int // distinct lines
	lines, repeats int
}

func (r *topicReader) read(t *testing.T, b *harness.Broker) {
	for p := range partitions {
		records, _, next := b.ReadPartition(t, "logs", p, r.offsets[p])
		r.offsets[p] = next
		for _, record := range records {
			r.add(t, p, record)
		}
	}
}

func (r *topicReader) add(t *testing.T, partition int, record harness.Record) {
	var event struct{ Host, Message string }
	must(t, json.Unmarshal(record.Value, &event))
	n, err := strconv.Atoi(strings.TrimSpace(event.Message))
	if err != nil || event.Host != hostOf(n) || string(record.Key) != strconv.Quote(event.Host) {
		t.Fatalf("unexpected record with the key %s: %s", record.Key, record.Value)
	}
	if earlier, ok := r.partitionOf[event.Host]; ok && earlier != partition {
		t.Fatalf("%s is in partitions %d and %d", event.Host, earlier, partition)
	}
	r.partitionOf[event.Host] = partition
	switch position, received := n/hosts, &r.received[n%hosts]; {
	case position < *received:
		r.repeats++
	case position == *received:
		*received++
		r.lines++
	default:
		t.Fatalf("line %d came before line %d of %s", n, n%hosts+*received*hosts, event.Host)
	}
}

func testBrokerKills(t *testing.T, start startFunc, port int, topicConfig string) {
	c := harness.StartKafka(t, harness.ClusterOptions{Size: 3})
	c.Broker(0).CreateTopic(t, "logs", partitions, topicConfig)
	var addrs []string
	for _, b := range c.Live() {
		addrs = append(addrs, b.Addr(port))
	}
	log := newAppLog(t)
	start(t, log.file.Name(), addrs)
	stop := log.writeSteadily(t)
	defer stop()

	reader := topicReader{partitionOf: map[string]int{}}
	awaitLines := func(lines int64) {
		t.Helper()
		c.WaitServing(t, timeout)
		harness.Eventually(t, timeout, fmt.Sprintf("%d lines are stored", lines), func() bool {
			reader.read(t, c.Live()[0])
			return int64(reader.lines) >= lines
		})
	}
	for i := range c.Size() {
		awaitLines(log.written.Load() + 500)
		c.Kill(i)
		awaitLines(log.written.Load() + 500) // while the broker is down
		c.Start(t, i)
		c.WaitWhole(t, timeout)
	}
	stop()
	awaitLines(log.written.Load())
	t.Logf("%d lines, and %d repeats", reader.lines, reader.repeats)
}

func TestSyslogNGThroughBrokerKills(t *testing.T) {
	testBrokerKills(t, startSyslogNG, harness.AdminPort, "")
}

func TestRsyslogThroughBrokerKills(t *testing.T) {
	testBrokerKills(t, startRsyslog, harness.KafkaPort, `{"partitioner":"murmur2"}`)
}

// A mock returns each status more often than syslog-ng's default of three retries.
func TestSyslogNGFollowsTheTableOfStatuses(t *testing.T) {
	const failures = 12 // it tries all three URLs in one attempt
	for status, isRetried := range map[int]bool{400: false, 413: false, 408: true, 429: true, 500: true, 503: true, 504: true, 507: true} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			t.Parallel()
			log := newAppLog(t)
			log.write(t, 1)
			var attempts atomic.Int32
			accepted := make(chan string, 10)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				isFirstBatch := strings.Contains(string(body), `"message":"0"`)
				if !isFirstBatch || attempts.Add(1) > failures {
					accepted <- string(body)
					return
				}
				if log.written.Load() == 1 {
					log.write(t, 1)
				}
				w.WriteHeader(status)
			}))
			t.Cleanup(server.Close)
			addr := server.Listener.Addr().String()
			startSyslogNG(t, log.file.Name(), []string{addr, addr, addr})
			select {
			case body := <-accepted:
				if strings.Contains(body, `"message":"0"`) != isRetried {
					t.Errorf("after %d attempts, the first accepted batch is %s", attempts.Load(), body)
				}
			case <-time.After(timeout):
				t.Errorf("no batch was accepted after %d attempts", attempts.Load())
			}
		})
	}
}
