//go:build integration

package health

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A process is an application on a host of its own. The end of the run kills it.
type process struct {
	s    *scene
	host string
	ctx  context.Context // ends when it is killed
	http *http.Client    // has no timeout
	api  *nodetest.API   // sends each request to the next broker
	log  processLog      // of its Go clients

	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

func (s *scene) newProcess() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.processes)
	p := &process{s: s, host: fmt.Sprintf("127.1.%d.%d", n/250, n%250+1)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.http = &http.Client{Transport: &http.Transport{DialContext: p.dial, MaxIdleConnsPerHost: 16}}
	p.api = s.API(s.t).Through(p.http)
	s.processes = append(s.processes, p)
	if s.closed {
		p.kill()
	}
	return p
}

// dial has the signature of net.Dialer.DialContext. It resolves the names of brokers at once.
func (p *process) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	var ordinal, port int
	if _, err := fmt.Sscanf(addr, brokerName+":%d", &ordinal, &port); err == nil {
		addr = fmt.Sprint(p.s.Host(ordinal), ":", port)
	}
	return p.s.Network.Dial(ctx, p.host, addr)
}

// run starts a goroutine, which must return once p.ctx has ended.
func (p *process) run(task func()) { p.tasks.Go(task) }

// kill acts like SIGKILL: connections are reset, and its clients say no goodbye.
func (p *process) kill() {
	p.s.Network.Down(p.host)
	p.cancel()
}

// client returns a Go client, which is closed when the process is killed.
func (p *process) client(cfg client.Config) *client.Client {
	if cfg.DialContext == nil {
		cfg.DialContext = p.dial
	}
	cfg.Logger = slog.New(slog.NewTextHandler(&p.log, nil))
	for i := range p.s.Size() {
		cfg.Servers = append(cfg.Servers, p.s.URL(i))
	}
	c, err := client.New(cfg)
	p.s.must(err)
	p.closeAtEnd(func() { c.Close() })
	return c
}

// kafka returns a franz-go client, which is closed when the process is killed.
func (p *process) kafka(options ...kgo.Opt) *kgo.Client {
	var seeds []string
	for i := range p.s.Size() {
		seeds = append(seeds, p.s.Broker(i).KafkaAddr)
	}
	defaults := []kgo.Opt{kgo.Dialer(p.dial), kgo.SeedBrokers(seeds...), kgo.WithContext(p.ctx)}
	c, err := kgo.NewClient(append(defaults, options...)...)
	p.s.must(err)
	p.closeAtEnd(c.Close)
	return c
}

func (p *process) closeAtEnd(release func()) {
	p.run(func() {
		<-p.ctx.Done()
		release()
	})
}

type processLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *processLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *processLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
