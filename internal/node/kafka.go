package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// kafkaListeners are the internal and the external Kafka listener, in the order of
// topology.KafkaAddresses. The entries of a disabled one are zero.
type kafkaListeners struct {
	advertised topology.KafkaAddresses
	sockets    [2]net.Listener
	servers    [2]*kafka.Server
}

func (n *node) openKafka() (err error) {
	k, self := &n.listeners.kafka, n.members.Self()
	host, _ := n.members.Cluster().Host(self)
	metrics := kafka.NewMetrics(n.registry)
	for i, l := range []*conf.KafkaListener{&n.cfg.Kafka, &n.cfg.KafkaExternal} {
		if !l.Enabled {
			continue
		}
		if k.sockets[i], err = net.Listen("tcp", n.cfg.Addr(l.Port)); err != nil {
			return fmt.Errorf("bind the Kafka port: %w", err)
		}
		l.Port = portOf(k.sockets[i].Addr().String())
		if k.advertised[i], err = l.Address(host, self); err != nil {
			return fmt.Errorf("invalid Kafka address %q: %w", l.Advertise, err)
		}
		k.servers[i] = kafka.NewServer(kafka.Config{
			Core: n.core, Cluster: kafkaCluster{cluster{n}, i}, Self: self,
			TopicDefaults: kafka.TopicDefaults{
				Partitions: n.defaultPartitions, Config: n.catalogue.EffectiveConfig(topology.Topic{}), AutoCreate: n.cfg.TopicAutoCreate,
			},
			FetchZstd: n.cfg.KafkaFetchZstd,
			Guard:     n.guard, SCRAM: n.accounts, TLS: n.tls.client,
			Budget: n.coalescer.Budget(), MaxRequestBytes: n.cfg.MaxRequestBytes,
			MaxConnections: n.cfg.MaxConnections, Room: n.files.clients, DrainTimeout: n.cfg.ShutdownTimeout,
			Logger: n.component("kafka"), Metrics: metrics,
		})
	}
	return nil
}

func (k *kafkaListeners) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for i, s := range k.servers {
		if s != nil {
			running.Go(func() { s.Serve(ctx, k.sockets[i]) })
		}
	}
	<-ctx.Done()
	return nil
}

// kafkaCluster implements kafka.Cluster for one listener.
type kafkaCluster struct {
	cluster
	listener int
}

func (c kafkaCluster) ID() uuid.UUID { return c.n.owner.ClusterID() }

func (c kafkaCluster) Level() topology.FeatureLevel {
	if c.ID() == uuid.Nil {
		return topology.LevelUnknown
	}
	return c.n.featureLevel()
}

func (c kafkaCluster) Brokers() (brokers []kafka.Broker) {
	self := c.n.selfInfo()
	live := append(c.Live(), self.Ordinal)
	slices.Sort(live)
	for _, o := range live {
		info := self
		if o != self.Ordinal {
			info, _ = c.n.gossip.Peer(o)
		}
		if host, portText, err := net.SplitHostPort(info.Kafka[c.listener]); err == nil {
			port, _ := strconv.ParseInt(portText, 10, 32)
			brokers = append(brokers, kafka.Broker{Ordinal: o, Host: host, Port: int32(port), Zone: info.Zone})
		}
	}
	return brokers
}
