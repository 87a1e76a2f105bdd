package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	redis        = "Redis"
	oneBroker    = "1 broker"
	threeBrokers = "3 brokers"
)

// installScript gets the checkout, the broker, if any, and whether Redis is needed. It prints the versions.
const installScript = `
commit=$(git -C "$1" describe --always --dirty || echo dev)
{
	if $3; then redis-server --version; fi
	if [ -n "$2" ]; then
		cp "$2" broker
	else
		CGO_ENABLED=0 go -C "$1" build -ldflags="-w -X main.release=$commit" -o "$PWD/broker" ./cmd/broker
	fi
	cp -r "$1/clients" "$1"/test/perf/bench/jobrate/loads/* .
	npm pack ./clients/typescript
	npm install --no-audit --no-fund ./skeinmq-*.tgz
	python3 -m pip install --target site -r requirements.txt ./clients/python
} >&2
./broker version | awk 'NR == 1 { print "Skein", $2 }'
if $3; then redis-server --version | sed -E 's/.* v=([^ ]+).*/Redis \1/'; fi
node -p '"BullMQ " + require("./package.json").dependencies.bullmq + " on Node " + process.versions.node'
python3 -c 'import dramatiq, platform; print("Dramatiq", dramatiq.__version__, "on Python", platform.python_version())'
node -p '"KafkaJS " + require("./package.json").dependencies.kafkajs'
sed -n '/kafka/s/==/ /p' requirements.txt
`

// A bench is a temporary directory with the installed libraries, and the servers that run in it.
type bench struct {
	dir      string
	versions string
	servers  map[string]*server
}

type server struct {
	address      string // as the loads take it
	kafkaAddress string
	processes    []*exec.Cmd
}

func newBench() (*bench, error) {
	// The system's temporary directory may be in memory, where fsync is free.
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(cache, "skein-jobrate-")
	return &bench{dir: dir, servers: map[string]*server{redis: {}, oneBroker: {}, threeBrokers: {}}}, err
}

// start installs the libraries and starts three brokers. Only jobs need the other servers.
func (b *bench) start(ctx context.Context, binary string, withJobs bool) error {
	log.Print("installing")
	root, err := filepath.Abs(repository)
	if err == nil && binary != "" {
		binary, err = filepath.Abs(binary)
	}
	if err != nil {
		return err
	}
	versions, err := b.execute(ctx, "sh", "-ec", installScript, "install", root, binary, fmt.Sprint(withJobs))
	if err != nil {
		return err
	}
	b.versions = strings.ReplaceAll(versions, "\n", ", ")

	subnet := fmt.Sprintf("127.79.%d.", rand.IntN(256))
	err = b.startBrokers(ctx, b.servers[threeBrokers], subnet+"3", subnet+"4", subnet+"5")
	if err != nil || !withJobs {
		return err
	}
	s := b.servers[redis]
	s.address = subnet + "1"
	if err := s.start(b.dir, "redis-server", "--bind", s.address, "--save", "", "--appendonly", "yes", "--appendfsync", "always"); err != nil {
		return err
	}
	return b.startBrokers(ctx, b.servers[oneBroker], subnet+"2")
}

// readyScript returns when a job has passed through each broker. A new cluster takes a moment to agree
// on its feature level.
const readyScript = `
import skeinmq, sys
for url in sys.argv[1:]:
    client = skeinmq.Client(url)
    client.produce("ready", 1)
    client.ack(client.receive("ready", "ready", wait=10))
`

func (b *bench) startBrokers(ctx context.Context, s *server, hosts ...string) error {
	var urls []string
	for i, host := range hosts {
		urls = append(urls, "http://"+host+":9250")
		err := s.start(b.dir, "./broker", "serve", "--auth=off", fmt.Sprint("--ordinal=", i), "--brokers="+strings.Join(hosts, ","), "--bind="+host, "--data-dir="+host, "--kafka-port=9092")
		if err != nil {
			return err
		}
	}
	s.address = strings.Join(urls, ",")
	s.kafkaAddress = hosts[0] + ":9092"
	_, err := b.execute(ctx, append([]string{"python3", "-c", readyScript}, urls...)...)
	return err
}

func (s *server) start(dir string, args ...string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = []string{} // variables such as GOGC or SKEIN_FLUSH would change the results
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.processes = append(s.processes, cmd)
	return nil
}

func (s *server) cpuTime() (total time.Duration) {
	for _, p := range s.processes {
		var t unix.Timespec
		clock := int32(^p.Process.Pid<<3 | 2) // as clock_getcpuclockid(3) computes it
		_ = unix.ClockGettime(clock, &t)      // it exists until close waits for the process
		total += time.Duration(t.Nano())
	}
	return total
}

func (s *server) addressFor(c consumer) string {
	if c.kafka {
		return s.kafkaAddress
	}
	return s.address
}

// command returns a command that runs in the directory.
func (b *bench) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = b.dir
	cmd.Env = append(cmd.Environ(), "PYTHONPATH=site")
	cmd.WaitDelay = time.Second
	return cmd
}

// execute runs a command, and returns its standard output.
func (b *bench) execute(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := b.command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%.60q: %w\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func (b *bench) close() {
	for _, s := range b.servers {
		for _, p := range s.processes {
			_ = p.Process.Kill()
			_ = p.Wait()
		}
	}
	_ = os.RemoveAll(b.dir)
}

// isIdle reports whether the processors are mostly idle for one of the next few seconds.
func isIdle() bool {
	idleSeconds := func() (idle float64) {
		text, _ := os.ReadFile("/proc/uptime") // without it, the machine counts as busy
		_, _ = fmt.Sscan(string(text), new(float64), &idle)
		return idle
	}
	for range 5 {
		before := idleSeconds()
		time.Sleep(time.Second)
		if idleSeconds()-before > 0.8*float64(runtime.NumCPU()) {
			return true
		}
	}
	return false
}

func hardware() string {
	model := "unknown"
	info, _ := os.ReadFile("/proc/cpuinfo")
	if m := regexp.MustCompile(`model name\s*: (.*)`).FindSubmatch(info); m != nil {
		model = string(m[1])
	}
	return fmt.Sprintf("%d cores (%s)", runtime.NumCPU(), model)
}
