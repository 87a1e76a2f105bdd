package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// In NATS, a topic is three replicated streams, and a partition is one of their subjects. Server i
// leads stream i and its consumer, and their clients connect to it, so no record is forwarded.

const natsConfig = `server_name: n%[1]d
listen: "%[2]s:4222"
jetstream { store_dir: %[3]q }
cluster {
  name: bench
  listen: "%[2]s:6222"
  routes: ["nats://%[4]s:6222", "nats://%[5]s:6222"]
  %[6]s
}
`

// natsSecuredConfig gives the loads' user permissions, so that the server checks them.
const natsSecuredConfig = `https: "%[1]s:8222"
tls { cert_file: %[2]q, key_file: %[2]q }
authorization {
  users: [
    { user: %[3]q, password: %[5]q }
    { user: %[4]q, password: %[5]q, permissions: { publish: ">", subscribe: ">" } }
  ]
}
`

func streamName(topic string, i int) string { return fmt.Sprint(topic, "-", i) }

// natsSubjects returns the subject of each partition. Partition p belongs to stream p%brokers.
func natsSubjects(topic string) (subjects [partitions]string) {
	for p := range subjects {
		subjects[p] = fmt.Sprint(streamName(topic, p%brokers), ".", p)
	}
	return subjects
}

type natsAdmin struct {
	access
	certs  certificates
	binary string
}

func (a natsAdmin) configure(_ context.Context, i int, dir string) ([]string, error) {
	ports := fmt.Sprintf("http: \"%s:8222\"\n", a.addrs[i])
	routeTLS := ""
	if a.secured() {
		ports = fmt.Sprintf(natsSecuredConfig, a.addrs[i], a.certs.clientPorts.keyAndCert, adminUser, loadUser, password)
		peer := a.certs.peerPorts
		routeTLS = fmt.Sprintf("tls { cert_file: %[1]q, key_file: %[1]q, ca_file: %[2]q }", peer.keyAndCert, peer.ca)
	}
	settings := fmt.Appendf([]byte(ports), natsConfig, i, a.addrs[i], dir, a.addrs[(i+1)%brokers], a.addrs[(i+2)%brokers], routeTLS)
	file := dir + ".conf"
	return []string{a.binary, "-c", file}, os.WriteFile(file, settings, 0o644)
}

// createAccount has nothing to do, because the configuration file has the users.
func (natsAdmin) createAccount(context.Context) error { return nil }

func (a natsAdmin) eachStream(topic string, f func(js jetstream.JetStream, stream string, i int) error) error {
	conns, err := connectNATS(a.access, false)
	defer conns.close()
	for i, js := range conns {
		err = errors.Join(err, f(js, streamName(topic, i), i))
	}
	return err
}

func (a natsAdmin) createTopic(ctx context.Context, t topic) error {
	return a.eachStream(t.name, func(js jetstream.JetStream, stream string, _ int) error {
		cfg := jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".*"}, Replicas: brokers, AllowBatchPublish: true}
		if t.jobs {
			cfg.Retention = jetstream.WorkQueuePolicy
		}
		_, err := js.CreateStream(ctx, cfg)
		return err
	})
}

func (a natsAdmin) deleteTopic(ctx context.Context, t topic) error {
	return a.eachStream(t.name, func(js jetstream.JetStream, stream string, _ int) error {
		return ignore(js.DeleteStream(ctx, stream), jetstream.ErrStreamNotFound)
	})
}

func (a natsAdmin) balance(ctx context.Context, t topic) error {
	return a.eachStream(t.name, func(js jetstream.JetStream, stream string, i int) error {
		s, err := js.Stream(ctx, stream)
		if err != nil {
			return err
		}
		return requireLeader(ctx, js, s.CachedInfo().Cluster, i, "$JS.API.STREAM.LEADER.STEPDOWN."+stream)
	})
}

// requireLeader returns nil if a Raft group is in sync and led by server i. It asks any other leader
// to step down.
func requireLeader(ctx context.Context, js jetstream.JetStream, group *jetstream.ClusterInfo, i int, stepDown string) error {
	if group == nil || group.Leader == "" || slices.ContainsFunc(group.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current }) {
		return errors.New("a Raft group is not in sync")
	}
	if want := fmt.Sprint("n", i); group.Leader != want {
		_, err := js.Conn().RequestWithContext(ctx, stepDown, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, want))
		return errors.Join(err, fmt.Errorf("the leader is %s instead of %s", group.Leader, want))
	}
	return nil
}

func (a natsAdmin) controller(ctx context.Context) (leader int, err error) {
	var state struct {
		Meta struct{ Leader string } `json:"meta_cluster"`
	}
	if err = a.callHTTP(ctx, "GET", a.addrs[0]+":8222/jsz", "", &state); err == nil {
		_, err = fmt.Sscanf(state.Meta.Leader, "n%d", &leader)
	}
	return leader, err
}

// natsConns has a connection to each server. It moves to another server if that one fails.
type natsConns []jetstream.JetStream

func connectNATS(a access, failover bool, jsOpts ...jetstream.JetStreamOpt) (conns natsConns, err error) {
	opts := []nats.Option{nats.DontRandomize(), nats.MaxReconnects(-1), nats.ReconnectWait(100 * time.Millisecond)}
	if failover { // the fourth ping without a response closes the connection
		opts = append(opts, nats.SetCustomDialer(&net.Dialer{Timeout: failoverDialTimeout}),
			nats.PingInterval(failoverTimeout/4), nats.MaxPingsOutstanding(3))
		jsOpts = append(jsOpts, jetstream.WithPublishAsyncTimeout(failoverTimeout))
	}
	if a.secured() {
		opts = append(opts, nats.Secure(a.tls), nats.UserInfo(a.user, password))
	}
	for i := range a.addrs {
		var js jetstream.JetStream
		conn, err := nats.Connect(strings.Join(slices.Concat(a.addrs[i:], a.addrs[:i]), ","), opts...)
		if err == nil {
			js, err = jetstream.New(conn, jsOpts...)
		}
		if err != nil {
			conns.close()
			return nil, err
		}
		conns = append(conns, js)
	}
	return conns, nil
}

func (conns natsConns) close() {
	for _, js := range conns {
		js.Conn().Close()
	}
}

// natsDriver uses nats.go. Deduplication and an acknowledgement per delivery cost broker CPU, so it
// enables them only for failovers, where they are needed. Its producer serves paced loads and fills
// backlogs; saturateNATS produces at full load.
type natsDriver struct{}

func (natsDriver) producer(_ context.Context, r round, ack func([]byte, error)) (producer, error) {
	var resend jetstream.MsgErrHandler
	resend = func(js jetstream.JetStream, m *nats.Msg, err error) {
		if r.fault == nil || errors.Is(err, nats.ErrConnectionClosed) {
			ack(m.Data, err)
			return
		}
		time.AfterFunc(100*time.Millisecond, func() {
			if _, err := js.PublishMsgAsync(m); err != nil {
				resend(js, m, err)
			}
		})
	}
	conns, err := connectNATS(r.cluster.access, r.fault != nil,
		jetstream.WithPublishAsyncMaxPending(1<<20), // the workload sets the bound
		jetstream.WithPublishAsyncErrHandler(resend),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) { ack(m.Data, nil) }))
	subjects := natsSubjects(r.topic.name)
	send := func(key, value []byte) error {
		p := crc32.ChecksumIEEE(key) % partitions
		m := &nats.Msg{Subject: subjects[p], Data: value}
		if r.fault != nil {
			m.Header = nats.Header{jetstream.MsgIDHeader: {fmt.Sprint(sequenceOf(value))}}
		}
		if _, err := conns[p%brokers].PublishMsgAsync(m); err != nil {
			resend(conns[p%brokers], m, err)
		}
		return nil
	}
	return producer{send, conns.close}, err
}

func (natsDriver) consume(ctx context.Context, r round, deliver func([]byte)) error {
	conns, err := connectNATS(r.cluster.access, r.fault != nil)
	if err != nil {
		return err
	}
	defer conns.close()
	cfg := jetstream.ConsumerConfig{Durable: rand.Text(), AckPolicy: jetstream.AckAllPolicy, MaxAckPending: -1}
	opts, ackEvery := []jetstream.PullConsumeOpt{jetstream.PullMaxMessages(5000)}, 1000
	if r.fault != nil {
		cfg.AckPolicy, cfg.AckWait, ackEvery = jetstream.AckExplicitPolicy, failoverTimeout, 1
		opts = append(opts, jetstream.PullExpiry(failoverTimeout), jetstream.PullHeartbeat(fetchWait))
	}
	consumers, err := conns.createConsumers(ctx, r, cfg)
	if err != nil {
		return err
	}
	for _, consumer := range consumers {
		received := 0
		subscription, err := consumer.Consume(func(m jetstream.Msg) {
			deliver(m.Data())
			if received++; received%ackEvery == 0 {
				m.Ack() // a failure only causes a redelivery
			}
		}, opts...)
		if err != nil {
			return err
		}
		defer subscription.Stop()
	}
	<-ctx.Done()
	return ctx.Err()
}

// createConsumers creates a consumer on each stream, with the stream's leader.
func (conns natsConns) createConsumers(ctx context.Context, r round, cfg jetstream.ConsumerConfig) (consumers [brokers]jetstream.Consumer, _ error) {
	for i, js := range conns {
		create := func(ctx context.Context, t topic) (err error) {
			stream := streamName(t.name, i)
			if consumers[i], err = js.CreateOrUpdateConsumer(ctx, stream, cfg); err != nil {
				return err
			}
			info, err := consumers[i].Info(ctx)
			if err != nil {
				return err
			}
			return requireLeader(ctx, js, info.Cluster, i, "$JS.API.CONSUMER.LEADER.STEPDOWN."+stream+"."+cfg.Durable)
		}
		if err := r.cluster.retry(ctx, create, r.topic); err != nil {
			return consumers, err
		}
	}
	return consumers, nil
}
