package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
)

// The default ports, which every broker of the harness has on an address of its own.
const (
	AdminPort    = 9250
	ProducePort  = 9251
	ConsumePort  = 9252
	MetricsPort  = 9253
	BinaryPort   = 9254
	KafkaPort    = 9092 // only with SKEIN_KAFKA_PORT
	readyTimeout = 30 * time.Second
)

// Options say how a broker is started. The zero value is `broker serve --auth off` with a data folder of its own.
type Options struct {
	Binary  string            // executable; default: the broker under test
	Args    []string          // default: serve
	Dir     string            // data folder, also of dev; default: a temporary one of the test
	Env     map[string]string // settings, such as SKEIN_FLUSH
	Host    string            // loopback address; default: a free one
	Netns   string            // network namespace to run in; default: that of the test
	Wrapper []string          // command that becomes the broker, which it is given as its last arguments
	NoReady bool              // do not wait until it is ready

	Security    *Security // enables TLS and authentication
	DefaultAuth bool      // leaves SKEIN_AUTH unset, instead of "off"
}

// Broker is a running broker process.
type Broker struct {
	Host    string
	Dir     string
	Started time.Time     // when the process was started
	ReadyIn time.Duration // from Started until it said that it is ready

	cmd     *exec.Cmd
	log     string        // path of its standard error
	out     string        // path of its standard output
	done    chan struct{} // closed when the process has ended
	waitErr error         // set before done
	client  *http.Client

	tls           *tls.Config // nil for plaintext
	adminPassword string      // empty without authentication
}

// Start starts a broker and waits until it is ready. The end of the test kills it. A failed test keeps
// its log and data.
func Start(t testing.TB, o Options) *Broker {
	t.Helper()
	binary, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	if o.Binary != "" {
		binary = o.Binary
	}
	if o.Host == "" {
		o.Host = FreeHost(t)
	}
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	if o.Args == nil {
		o.Args = []string{"serve"}
	}
	if o.Args[0] == "dev" { // its own temporary folder would outlive a kill; the log is for a test that fails
		o.Args = append(slices.Clone(o.Args), "--data", o.Dir, "--log-level", "info")
	}
	logs, err := logDir(t)
	if err != nil {
		t.Fatal(err)
	}
	b := &Broker{
		Host: o.Host,
		Dir:  o.Dir,
		log:  filepath.Join(logs, "stderr"),
		out:  filepath.Join(logs, "stdout"),
		done: make(chan struct{}),
	}
	env := map[string]string{
		"SKEIN_BROKERS":  o.Host,
		"SKEIN_ORDINAL":  "0",
		"SKEIN_DATA_DIR": o.Dir,
		// This is the default on a volume of up to 800 MiB. On the host's disk, the default of 2%
		// may be more than is free.
		"SKEIN_RESERVE_BYTES": "16MiB",
	}
	if o.Args[0] == "serve" && !o.DefaultAuth {
		env["SKEIN_AUTH"] = "off"
	}
	if o.Security != nil {
		maps.Copy(env, o.Security.Env(t, o.Host))
		b.tls, b.adminPassword = o.Security.ClientTLS(t, ""), o.Security.AdminPassword
	}
	maps.Copy(env, o.Env)
	dialer := &net.Dialer{Timeout: 5 * time.Second} // the address of a deleted pod does not respond
	b.client = &http.Client{
		Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 256, DisableCompression: true, TLSClientConfig: b.tls},
		Timeout:   60 * time.Second,
	}
	b.cmd = exec.Command(binary, o.Args...)
	if o.Netns != "" { // ip becomes the broker, so signals reach it
		b.cmd = exec.Command("ip", append([]string{"netns", "exec", o.Netns, binary}, o.Args...)...)
	}
	if len(o.Wrapper) > 0 {
		b.cmd = exec.Command(o.Wrapper[0], slices.Concat(o.Wrapper[1:], []string{binary}, o.Args)...)
	}
	b.cmd.Env = cleanEnv(env)
	if err := b.start(); err != nil {
		t.Fatalf("start the broker: %v", err)
	}
	t.Cleanup(func() {
		b.checkArchive(t)
		b.Kill()
		b.client.CloseIdleConnections()
		for _, sign := range []string{"DATA RACE", "panic", "fatal error"} {
			if strings.Contains(b.Log(), sign) {
				t.Errorf("the log of broker %s has %q:\n%s", b.Host, sign, from(b.Log(), sign, 80))
			}
		}
		if !t.Failed() {
			return
		}
		t.Logf("the end of the log of broker %s:\n%s", b.Host, tail(b.Log(), 60))
		if err := b.keepEvidence(t); err != nil {
			t.Logf("cannot keep the log and data of broker %s: %v", b.Host, err)
		}
	})
	if !o.NoReady {
		if err := b.WaitReady(readyTimeout); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

// LogsEnv names a variable with a folder that keeps what all brokers of a run have written, to look at afterwards.
const LogsEnv = "SKEIN_TEST_LOGS"

// logDir is a folder for the output of one process.
func logDir(t testing.TB) (string, error) {
	keep := os.Getenv(LogsEnv)
	if keep == "" {
		return t.TempDir(), nil
	}
	if err := os.MkdirAll(keep, 0o755); err != nil {
		return "", err
	}
	return os.MkdirTemp(keep, strings.ReplaceAll(t.Name(), "/", "-")+time.Now().Format("-150405.000-"))
}

// cleanEnv is the environment of this process without settings of the broker, and with those of env.
func cleanEnv(env map[string]string) []string {
	var out []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "SKEIN_") {
			out = append(out, kv)
		}
	}
	for k, v := range env {
		out = append(out, k+"="+v)
	}
	return out
}

// start starts the process from a thread that stays until it ends, so that the kernel kills it should this process die.
func (b *Broker) start() error {
	stderr, err := os.Create(b.log)
	if err != nil {
		return err
	}
	stdout, err := os.Create(b.out)
	if err != nil {
		return err
	}
	b.cmd.Stdout, b.cmd.Stderr = stdout, stderr
	b.cmd.SysProcAttr = dieWithParent
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		b.Started = time.Now()
		err := b.cmd.Start()
		started <- err
		if err == nil {
			b.waitErr = b.cmd.Wait()
		}
		stdout.Close()
		stderr.Close()
		close(b.done)
	}()
	return <-started
}

// WaitReady waits until the broker says that it is ready.
func (b *Broker) WaitReady(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var last string
	for {
		select {
		case <-b.done:
			return fmt.Errorf("the broker ended before it was ready: %v\n%s", b.waitErr, tail(b.Log(), 40))
		case <-ctx.Done():
			return fmt.Errorf("the broker is not ready after %s: %s\n%s", timeout, last, tail(b.Log(), 40))
		case <-time.After(5 * time.Millisecond):
		}
		r, err := b.client.Get(b.URL(AdminPort, "/healthz/ready"))
		if err != nil {
			last = err.Error()
			continue
		}
		body, _ := io.ReadAll(r.Body)
		r.Body.Close()
		if r.StatusCode == http.StatusOK {
			b.ReadyIn = time.Since(b.Started)
			return nil
		}
		last = fmt.Sprintf("%s %s", r.Status, body)
	}
}

// Kill sends SIGKILL and waits for the end.
func (b *Broker) Kill() {
	b.cmd.Process.Signal(syscall.SIGKILL)
	<-b.done
	b.client.CloseIdleConnections()
}

// Signal sends sig and returns at once.
func (b *Broker) Signal(sig syscall.Signal) error { return b.cmd.Process.Signal(sig) }

// Stop sends SIGTERM, waits for the end and says how long it took. An exit code other than 0 is an error; so is a
// process that is still there after timeout, which is then killed.
func (b *Broker) Stop(timeout time.Duration) (time.Duration, error) {
	start := time.Now()
	if err := b.Signal(syscall.SIGTERM); err != nil {
		return 0, err
	}
	select {
	case <-b.done:
		b.client.CloseIdleConnections()
		return time.Since(start), b.waitErr
	case <-time.After(timeout):
		b.Kill()
		return time.Since(start), fmt.Errorf("the broker has not ended %s after SIGTERM", timeout)
	}
}

// Done is closed when the process has ended.
func (b *Broker) Done() <-chan struct{} { return b.done }

// Alive tells whether the process runs.
func (b *Broker) Alive() bool {
	select {
	case <-b.done:
		return false
	default:
		return true
	}
}

// PID is the id of the process.
func (b *Broker) PID() int { return b.cmd.Process.Pid }

// Log is what the broker has written to its standard error.
func (b *Broker) Log() string { return readFile(b.log) }

// Stdout is what the broker has written to its standard output.
func (b *Broker) Stdout() string { return readFile(b.out) }

func readFile(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// from is some lines of text from the first that contains sign on.
func from(text, sign string, lines int) string {
	all := strings.Split(text, "\n")
	i := slices.IndexFunc(all, func(line string) bool { return strings.Contains(line, sign) })
	return strings.Join(all[i:min(i+lines, len(all))], "\n")
}

// tail is the last lines of text.
func tail(text string, lines int) string {
	all := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// Addr is host:port of one of the broker's ports.
func (b *Broker) Addr(port int) string { return net.JoinHostPort(b.Host, strconv.Itoa(port)) }

// URL is the URL of a path, which begins with a slash and may have a query.
func (b *Broker) URL(port int, path string) string {
	if b.tls != nil {
		return "https://" + b.Addr(port) + path
	}
	return "http://" + b.Addr(port) + path
}

var hosts atomic.Uint32

// FreeHost finds a loopback address on which all default ports are free. Two test processes look in different places.
// It skips the test on a machine that has only 127.0.0.1.
func FreeHost(t testing.TB) string {
	t.Helper()
	return FreeHosts(t, 1)[0]
}

// FreeHosts finds n loopback addresses in a row of which that holds.
func FreeHosts(t testing.TB, n int) []string {
	t.Helper()
	pid := os.Getpid()
next:
	for range 500 {
		taken := int(hosts.Add(uint32(n))) - n
		first := 1 + taken%(251-n)
		list := make([]string, n)
		for i := range list {
			list[i] = fmt.Sprintf("127.%d.%d.%d", 1+pid%254, pid/254%254, first+i)
			testport.NeedHosts(t, list[i])
			if portsFree(list[i]) != nil {
				continue next
			}
		}
		return list
	}
	t.Fatal("no free loopback address found")
	return nil
}

// portsFree connects instead of listening. A process that another test forks at the same moment would
// inherit the listener, and keep the port until it has called exec.
func portsFree(host string) error {
	for port := AdminPort; port <= AdminPort+6; port++ {
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(host, strconv.Itoa(port)), time.Second)
		if err == nil {
			conn.Close()
			return fmt.Errorf("%s is in use", conn.RemoteAddr())
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return err
		}
	}
	return nil
}
