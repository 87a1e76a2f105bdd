package nodetest

import (
	"context"
	"net"

	"github.com/skeinmq/skein/client"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ClientHost is the address of all clients in a Cluster's network.
const ClientHost = "127.0.1.1"

// Dial connects from ClientHost. It has the signature of net.Dialer.DialContext.
func (c *Cluster) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return c.Network.Dial(ctx, ClientHost, addr)
}

// URL returns the URL of a broker's client port.
func (c *Cluster) URL(i int) string { return c.Broker(i).URL }

// URLs returns the URLs of the running brokers.
func (c *Cluster) URLs() (urls []string) {
	for _, b := range c.Running() {
		urls = append(urls, b.URL)
	}
	return urls
}

// Client returns a Go client that is closed when the test ends. Its servers default to the running
// brokers.
func (c *Cluster) Client(cfg client.Config) *client.Client {
	c.t.Helper()
	cfg.DialContext = c.Dial
	if cfg.Servers == nil {
		cfg.Servers = c.URLs()
	}
	cl, err := client.New(cfg)
	c.must(err)
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// Kafka returns a franz-go client that is closed when the test ends. Its seeds default to the
// running brokers.
func (c *Cluster) Kafka(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	var seeds []string
	for _, b := range c.Running() {
		seeds = append(seeds, b.KafkaAddr)
	}
	defaults := []kgo.Opt{kgo.Dialer(c.Dial), kgo.SeedBrokers(seeds...)}
	cl, err := kgo.NewClient(append(defaults, options...)...)
	c.must(err)
	c.t.Cleanup(cl.Close)
	return cl
}
