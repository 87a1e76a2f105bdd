package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"

	"github.com/skeinmq/skein/client"
)

type skeinAdmin struct {
	access
	certs  certificates
	binary string
	flags  []string
}

func (a skeinAdmin) configure(_ context.Context, i int, dir string) ([]string, error) {
	args := append([]string{a.binary, "serve", fmt.Sprint("--ordinal=", i),
		"--brokers=" + strings.Join(a.addrs, ","), "--data-dir=" + dir}, a.flags...)
	if !a.secured() {
		return append(args, "--auth=off"), nil
	}
	clients, peers := a.certs.clientPorts, a.certs.peerPorts
	passwordFile := dir + ".password"
	args = append(args, "--auth=required", "--admin-password-file="+passwordFile,
		"--tls-cert-file="+clients.keyAndCert, "--tls-key-file="+clients.keyAndCert,
		"--peer-tls-cert-file="+peers.keyAndCert, "--peer-tls-key-file="+peers.keyAndCert, "--peer-tls-ca-file="+peers.ca)
	return args, os.WriteFile(passwordFile, []byte(password), 0o600)
}

func (a skeinAdmin) createAccount(ctx context.Context) error {
	api := a.addrs[0] + ":9250/v1/"
	err := a.callHTTP(ctx, "PUT", api+"users/"+loadUser, fmt.Sprintf(`{"password":%q}`, password), nil)
	if err != nil {
		return err
	}
	const acls = `{"acls":[
		{"principal":"User:%[1]s","resource":"topic","name":"*","operation":"all"},
		{"principal":"User:%[1]s","resource":"group","name":"*","operation":"all"}]}`
	return a.callHTTP(ctx, "POST", api+"acls", fmt.Sprintf(acls, loadUser), nil)
}

func (a skeinAdmin) createTopic(ctx context.Context, t topic) error {
	body := fmt.Sprintf(`{"name":%q,"partitions":%d}`, t.name, t.partitions)
	return a.callHTTP(ctx, "POST", a.addrs[0]+":9250/v1/topics", body, nil)
}

func (a skeinAdmin) deleteTopic(ctx context.Context, t topic) error {
	return a.callHTTP(ctx, "DELETE", a.addrs[0]+":9250/v1/topics/"+t.name, "", nil)
}

// balance only checks, because Skein restores leadership by itself.
func (a skeinAdmin) balance(ctx context.Context, _ topic) error {
	for i, addr := range a.addrs {
		var view struct {
			Ranges []struct {
				State      string
				Generation struct{ Leader int }
				Replicas   []struct {
					Role                string
					InStep              bool
					LagRecords, Missing int
				}
			}
		}
		if err := a.callHTTP(ctx, "GET", addr+":9250/v1/cluster", "", &view); err != nil {
			return err
		}
		led := 0
		for _, r := range view.Ranges {
			if r.State != "open" || r.Generation.Leader != i || len(r.Replicas) != brokers {
				continue
			}
			led++
			for _, replica := range r.Replicas {
				if replica.Role != "leader" && !replica.InStep || replica.LagRecords+replica.Missing > 0 {
					return fmt.Errorf("a replica of broker %d is not in sync: %+v", i, replica)
				}
			}
		}
		equalRanges := len(a.addrs) == brokers // five brokers divide the ring into ranges of several sizes
		if led == 0 || equalRanges && led != len(view.Ranges)/brokers {
			return fmt.Errorf("broker %d leads %d of %d ranges", i, led, len(view.Ranges))
		}
	}
	return nil
}

func (skeinAdmin) controller(context.Context) (int, error) { return -1, nil }

// skeinDriver uses Skein's Go client, which is always idempotent.
type skeinDriver struct{}

func (skeinDriver) connect(r round) (*client.Client, error) {
	cfg := client.Config{Servers: r.cluster.addrs}
	if r.cluster.secured() {
		cfg = client.Config{TLS: r.cluster.tls, User: r.cluster.user, Password: password}
		for _, addr := range r.cluster.addrs {
			cfg.Servers = append(cfg.Servers, "https://"+addr+":9250")
		}
	}
	if r.fault != nil {
		cfg.DialTimeout, cfg.RequestTimeout = failoverDialTimeout, failoverTimeout
	}
	return client.New(cfg)
}

func (d skeinDriver) producer(ctx context.Context, r round, ack func([]byte, error)) (producer, error) {
	if r.post {
		return postProducer(ctx, r, ack)
	}
	c, err := d.connect(r)
	if err != nil {
		return producer{}, err
	}
	cfg := client.ProducerConfig{Linger: r.linger, MaxBuffered: 1 << 30} // the workload sets the bound
	if r.codec == "" {
		cfg.Compression = client.None
	}
	if r.largeBatches {
		cfg.BatchBytes, cfg.MaxRequestBytes = 1_000_000, 4<<20
	}
	p, err := c.Producer(cfg)
	if err != nil {
		c.Close()
		return producer{}, err
	}
	send := func(key, value []byte) error {
		record := client.Record{Topic: r.topic.name, Key: key, Value: value}
		return p.SendAsync(ctx, record, func(_ client.Receipt, err error) { ack(value, err) })
	}
	return producer{send, func() { c.Close() }}, nil
}

func (d skeinDriver) consume(ctx context.Context, r round, deliver func([]byte)) error {
	c, err := d.connect(r)
	if err != nil {
		return err
	}
	defer c.Close()
	consumer, err := c.Consumer(client.ConsumerConfig{
		Group: rand.Text(), Topics: []string{r.topic.name}, StartAt: client.Earliest, MaxWait: fetchWait,
	})
	if err != nil {
		return err
	}
	for record, err := range consumer.Records(ctx) {
		if err != nil {
			return err
		}
		deliver(record.Value)
	}
	return nil
}
