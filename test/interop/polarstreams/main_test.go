package polarstreams

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

var binary string // of the broker, built by TestMain

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "skein-compat-")
	code := 1
	if err == nil {
		err = build(filepath.Join(dir, "broker"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	os.RemoveAll(dir)
	os.Exit(code)
}

func build(path string) error {
	binary = os.Getenv("SKEIN_TEST_BINARY")
	if binary != "" {
		return nil
	}
	cmd := exec.Command("go", "build", "-buildvcs=false", "-o", path, "./cmd/broker")
	cmd.Dir = filepath.Join("..", "..", "..")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the broker: %w\n%s", err, out)
	}
	binary = path
	return nil
}

// cluster is a number of brokers, each on the default ports of a loopback address of its own: all that the client is told
// is one host.
type cluster struct {
	hosts []string
	dir   string
	nodes []*node
	env   []string // further settings of each broker
}

// node is one broker process.
type node struct {
	cmd *exec.Cmd
	log bytes.Buffer
}

// newCluster starts brokers on free addresses and waits until all of them serve.
func newCluster(t *testing.T, size int) *cluster {
	t.Helper()
	c := &cluster{hosts: freeHosts(t, size), dir: t.TempDir(), nodes: make([]*node, size)}
	for i := range c.nodes {
		c.start(t, i)
	}
	c.waitReady(t)
	return c
}

// service is what the client is told: any of the brokers.
func (c *cluster) service() string { return "polar://" + c.hosts[len(c.hosts)-1] }

// start starts one broker and waits for nothing.
func (c *cluster) start(t *testing.T, i int) {
	t.Helper()
	n := &node{cmd: exec.Command(binary, "serve")}
	n.cmd.Env = []string{
		"SKEIN_BROKERS=" + strings.Join(c.hosts, ","), "SKEIN_ORDINAL=" + strconv.Itoa(i),
		"SKEIN_DATA_DIR=" + filepath.Join(c.dir, strconv.Itoa(i)),
	}
	n.cmd.Env = append(n.cmd.Env, c.env...)
	n.cmd.Stdout, n.cmd.Stderr = &n.log, &n.log
	if err := n.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	c.nodes[i] = n
	t.Cleanup(func() {
		n.stop(t, syscall.SIGKILL)
		if t.Failed() {
			t.Logf("log of broker %d:\n%s", i, n.log.String())
		}
	})
}

// waitReady waits until every broker is ready, and leads a range of its own.
func (c *cluster) waitReady(t *testing.T) {
	t.Helper()
	for i := range c.hosts {
		var why error
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			if why = c.serves(i); why == nil {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("broker %d does not serve: %v", i, why)
			}
		}
	}
}

func (c *cluster) serves(i int) error {
	if _, err := get("http://" + c.hosts[i] + ":9250/healthz/ready"); err != nil {
		return err
	}
	body, err := get("http://" + c.hosts[i] + ":9250/v1/cluster")
	if err != nil {
		return err
	}
	var view struct {
		Ranges []struct {
			State      string
			Generation struct{ Leader int }
		}
	}
	if err := json.Unmarshal(body, &view); err != nil {
		return err
	}
	for _, r := range view.Ranges {
		if r.State == "open" && r.Generation.Leader == i {
			return nil
		}
	}
	return fmt.Errorf("it leads no range: %s", body)
}

func get(url string) ([]byte, error) {
	r, err := http.Get(url)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, r.Status, body)
	}
	return body, err
}

// stop ends one broker, unless it has ended.
func (n *node) stop(t *testing.T, sig syscall.Signal) {
	t.Helper()
	if n.cmd.ProcessState != nil {
		return
	}
	n.cmd.Process.Signal(sig)
	err := n.cmd.Wait()
	var exit *exec.ExitError
	if sig == syscall.SIGTERM && err != nil || err != nil && !errors.As(err, &exit) {
		t.Errorf("the broker ended with %v", err)
	}
}

// freeHosts are loopback addresses with free default ports. They are taken at random, since other tests do the same.
func freeHosts(t *testing.T, n int) []string {
	t.Helper()
	for range 100 {
		block := fmt.Sprintf("127.%d.%d.", 2+rand.IntN(250), rand.IntN(250))
		var hosts []string
		for i := range n {
			if host := block + strconv.Itoa(i+1); isFree(host) {
				hosts = append(hosts, host)
			}
		}
		if len(hosts) == n {
			return hosts
		}
	}
	t.Fatal("the published client needs loopback addresses with free default ports, and none were found")
	return nil
}

func isFree(host string) bool {
	for port := 9250; port <= 9256; port++ {
		l, err := net.Listen("tcp", fmt.Sprintf("%s:%d", host, port))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}

// onEach runs a test on one broker, and on three. Its tests, which mostly wait, run beside each other.
func onEach(t *testing.T, fn func(t *testing.T, c *cluster)) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprintf("brokers=%d", size), func(t *testing.T) {
			t.Parallel()
			fn(t, newCluster(t, size))
		})
	}
}

// TestPublishedSuite runs the client's own integration suite, unmodified.
//
// The suite sends as soon as it has a producer, which races within the client: see newProducer. On
// one processor, the goroutine that connects adds its connection before the suite continues.
func TestPublishedSuite(t *testing.T) {
	onEach(t, func(t *testing.T, c *cluster) {
		const path = "github.com/polarstreams/go-client/internal/test/integration"
		suite := exec.Command("go", "test", "-count=1", "-cpu=1", "-tags", "integration", "-v", path)
		suite.Env = append(os.Environ(), "TEST_DISCOVERY_HOST="+strings.TrimPrefix(c.service(), "polar://"),
			fmt.Sprintf("TEST_EXPECTED_BROKERS=%d", len(c.hosts)), "GONOSUMDB=github.com/polarstreams/*", "GOFLAGS=-mod=mod "+os.Getenv("GOFLAGS"))
		out, err := suite.CombinedOutput()
		if err != nil {
			t.Fatalf("the suite fails: %v\n%s", err, out)
		}
		if !strings.Contains(string(out), "7 Passed") || !strings.Contains(string(out), "0 Failed") || !strings.Contains(string(out), "0 Skipped") {
			t.Fatalf("not all 7 specs ran:\n%s", out)
		}
		var ends sync.WaitGroup
		for _, n := range c.nodes {
			ends.Go(func() { n.stop(t, syscall.SIGTERM) })
		}
		ends.Wait()
	})
}
