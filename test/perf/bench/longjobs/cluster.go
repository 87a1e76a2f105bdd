package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	brokers      = 3
	startTimeout = 2 * time.Minute
)

// cluster is three brokers with their default settings, on loopback addresses.
type cluster struct {
	dir       string
	hosts     []string
	processes []*exec.Cmd
	control   connection
}

// startCluster returns once the queue "long" exists, with its topic of the same name.
func startCluster(ctx context.Context, binary string) (_ *cluster, err error) {
	cache, err := os.UserCacheDir() // the system's temporary directory may be in memory, where fsync is free
	if err != nil {
		return nil, err
	}
	c := &cluster{control: newConnection()}
	c.dir, err = os.MkdirTemp(cache, "skein-longjobs-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.close()
		}
	}()

	subnet := rand.IntN(256)
	for i := range brokers {
		c.hosts = append(c.hosts, fmt.Sprintf("127.78.%d.%d", subnet, i+1))
	}
	for i, host := range c.hosts {
		cmd := exec.Command(binary, "serve", "--auth=off", "--pprof=true", fmt.Sprint("--ordinal=", i),
			"--brokers="+strings.Join(c.hosts, ","), "--bind="+host, "--data-dir="+filepath.Join(c.dir, host))
		cmd.Env = []string{} // variables such as GOGC or SKEIN_FLUSH would change the results
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		c.processes = append(c.processes, cmd)
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err = c.createQueue(ctx)
		if err == nil {
			return c, nil
		}
		if !sleep(ctx, 500*time.Millisecond) {
			return nil, fmt.Errorf("the brokers did not start: %w", err)
		}
	}
}

// createQueue sets a lease that outlasts the loads without extensions.
func (c *cluster) createQueue(ctx context.Context) error {
	for i := range brokers {
		if _, err := c.control.send(ctx, "GET", c.url(i, "/healthz/ready"), ""); err != nil {
			return err
		}
	}
	if _, err := c.control.send(ctx, "PUT", c.url(0, "/v1/topics/long"), ""); err != nil {
		return err
	}
	_, err := c.control.send(ctx, "PUT", c.url(0, "/v1/queues/long"), `{"topics":["long"],"lease":"1h"}`)
	return err
}

// url spreads clients over the brokers by their numbers.
func (c *cluster) url(client int, path string) string {
	return "http://" + c.hosts[client%brokers] + ":9250" + path
}

func (c *cluster) cpuTime() (total time.Duration) {
	for _, p := range c.processes {
		var t unix.Timespec
		clock := int32(^p.Process.Pid<<3 | 2) // as clock_getcpuclockid(3) computes it
		_ = unix.ClockGettime(clock, &t)      // it exists until close waits for the process
		total += time.Duration(t.Nano())
	}
	return total
}

func (c *cluster) close() {
	for _, p := range c.processes {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
	_ = os.RemoveAll(c.dir)
}

func newRequest(ctx context.Context, method, url, body string) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err == nil && body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	return r, err
}

// connection is an HTTP client with connections of its own.
type connection struct{ *http.Client }

func newConnection() connection { return connection{&http.Client{Transport: new(http.Transport)}} }

// send returns the body of a successful response.
func (c connection) send(ctx context.Context, method, url, body string) ([]byte, error) {
	r, err := newRequest(ctx, method, url, body)
	if err != nil {
		return nil, err
	}
	response, err := c.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: status %d: %s", method, url, response.StatusCode, content)
	}
	return content, err
}
