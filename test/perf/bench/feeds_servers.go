package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

const (
	feedTopic  = "feeds"
	otherTopic = "other" // has no readers

	nchanModule = "/usr/lib/nginx/modules/ngx_nchan_module.so"
	nchanConfig = `load_module %[1]s;
daemon off; master_process off; user root; pid %[2]s/pid;
events { worker_connections 4096; }
http {
	access_log off;
	client_body_temp_path %[2]s; proxy_temp_path %[2]s; fastcgi_temp_path %[2]s; uwsgi_temp_path %[2]s; scgi_temp_path %[2]s;
	server {
		listen %[3]s:9250;
		location / { nchan_pubsub; nchan_channel_id $uri; nchan_subscriber_first_message newest; }
	}
}`
)

// startNchan starts one nginx process, on Skein's port.
func (r *feedRound) startNchan(dir, subnet string) error {
	// Go raises only its own limit on open files. After an explicit call, its children inherit that.
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return err
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return err
	}
	r.cluster.addrs = []string{subnet + "1"}
	file := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, nchanConfig, nchanModule, dir, r.cluster.addrs[0]), 0o644); err != nil {
		return err
	}
	return r.startServer("/usr/sbin/nginx", "-e", "stderr", "-c", file)
}

// startSkein starts a cluster with the load's topics, and the readers' token if it is secured.
func (r *feedRound) startSkein(ctx context.Context, dir, subnet string) (err error) {
	c := r.cluster
	size := brokers
	if r.fiveBrokers {
		size = 5
	}
	for i := range size {
		c.addrs = append(c.addrs, fmt.Sprint(subnet, i+1))
	}
	admin := skeinAdmin{binary: r.cfg.Skein}
	if r.system == baseline {
		admin.binary = r.cfg.Baseline
	}
	if r.secured {
		c.user = loadUser
		if admin.certs, c.tls, err = newCertificates(dir, c.addrs); err != nil {
			return err
		}
	}
	if r.idle || r.crowd { // streams count as connections, and other clients need some too
		admin.flags = []string{fmt.Sprint("--max-streams=", r.readers), fmt.Sprint("--max-connections=", r.readers+1000)}
	}
	admin.access = c.as(adminUser)
	c.admin = admin
	for i, addr := range c.addrs {
		args, err := c.configure(ctx, i, filepath.Join(dir, addr))
		if err != nil {
			return err
		}
		if err := r.startServer(append(args, "--bind="+addr)...); err != nil {
			return err
		}
	}
	if err := c.prepareFirstTopic(ctx, topic{name: otherTopic, partitions: partitions}); err != nil {
		return err
	}
	topics := 1
	if r.byTopic {
		topics = r.feeds
	}
	err = inParallel(topics, func(feed int) error {
		return c.retry(ctx, c.createTopic, topic{name: r.topicOf(feed), partitions: partitions})
	})
	if err != nil || !r.secured {
		return err
	}
	return c.callHTTP(ctx, "POST", c.addrs[0]+":9250/v1/tokens", `{"ttl":"15m"}`, &r.token)
}

// tokenOf returns the token of a feed's reader. It creates a feed token as a backend would, at addr.
func (r *feedRound) tokenOf(ctx context.Context, feed int, addr string) (string, error) {
	if !r.feedTokens {
		return r.token.Secret, nil
	}
	body := fmt.Sprintf(`{"topic":%q,"key":%q}`, feedTopic, feedKey(feed))
	req, err := http.NewRequestWithContext(ctx, "POST", r.url(addr, "/v1/tokens"), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.SetBasicAuth(loadUser, password)
	response, err := readBody(r.backend.Do(req))
	if err != nil {
		return "", err
	}
	var created struct{ Secret string }
	err = json.Unmarshal(response, &created)
	return created.Secret, err
}

// logEnds returns the end of each log of the cluster, by its topic's name and its ID. The brokers'
// internal logs are among them.
func (r *feedRound) logEnds(ctx context.Context) (map[string]int64, error) {
	ends := map[string]int64{}
	for i, addr := range r.cluster.addrs {
		var page struct {
			Logs []struct {
				Log  json.RawMessage
				Name string
				End  int64
			}
		}
		if err := r.cluster.as(adminUser).callHTTP(ctx, "GET", fmt.Sprintf("%s:9250/v1/brokers/%d/logs", addr, i), "", &page); err != nil {
			return nil, err
		}
		for _, l := range page.Logs {
			name := l.Name + " " + string(l.Log)
			ends[name] = max(ends[name], l.End)
		}
	}
	return ends, nil
}

func (r *feedRound) startServer(args ...string) error {
	name := fmt.Sprintf("%s-%s-%d.log", r.name, r.system, len(r.cluster.brokers))
	b := &broker{args: args, logFile: filepath.Join(r.cfg.Out, name)}
	if err := b.start(); err != nil {
		return err
	}
	r.cluster.brokers = append(r.cluster.brokers, b)
	return nil
}

func (r *feedRound) topicOf(feed int) string {
	if r.byTopic {
		return fmt.Sprint(feedTopic, "-", feed)
	}
	return feedTopic
}

// paths returns where a feed is written and read.
func (r *feedRound) paths(feed int) (write, read string) {
	key := feedKey(feed)
	if r.system == nchan {
		return "/" + key, "/" + key
	}
	base := "/v1/topic/" + r.topicOf(feed)
	write = base + "/messages?partitionKey=" + key
	switch {
	case r.byTopic:
		return write, base + "/stream"
	case r.byHeader:
		return write, base + "/stream?header=user=" + key
	}
	return write, base + "/stream?key=" + key
}

func feedKey(feed int) string { return fmt.Sprint("k", feed) }

// inParallel calls f for 0 to n-1, some at a time.
func inParallel(n int, f func(int) error) error {
	calls, failed := errgroup.WithContext(context.Background())
	calls.SetLimit(32)
	for i := 0; i < n && failed.Err() == nil; i++ {
		calls.Go(func() error { return f(i) })
	}
	return calls.Wait()
}
