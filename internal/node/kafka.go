package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// kafkaListeners are the internal and the external Kafka listener, in the order of
// topology.KafkaAddresses. The entries of a disabled one are zero.
type kafkaListeners struct {
	sockets [2]net.Listener
	servers [2]*kafka.Server

	goodbyes sync.Map // by ordinal: the last incarnation that announced its shutdown
}

func (n *node) openKafka() (err error) {
	k, self := &n.listeners.kafka, n.members.Self()
	host, _ := n.members.Cluster().Host(self)
	metrics := kafka.NewMetrics(n.registry, n.zone(), crossZoneBytes(n.registry, "fetch"))
	for i, l := range []*conf.KafkaListener{&n.cfg.Kafka, &n.cfg.KafkaExternal} {
		if !l.Enabled {
			continue
		}
		if k.sockets[i], err = n.sockets([]string{"kafka", "kafka-external"}[i]).Listen(n.cfg.Addr(l.Port)); err != nil {
			return fmt.Errorf("bind the Kafka port: %w", err)
		}
		l.Port = portOf(k.sockets[i].Addr().String())
		if n.kafkaAddrs[i], err = l.Address(host, self); err != nil {
			return fmt.Errorf("invalid Kafka address %q: %w", l.Advertise, err)
		}
		var relay kafka.Relay
		if l.Relay {
			relay = kafkaRelay{&n.services}
		}
		k.servers[i] = kafka.NewServer(kafka.Config{
			Core: n.core, Cluster: kafkaCluster{n, i}, Self: self, Relay: relay, Gate: &n.listeners.kafkaGate,
			TopicDefaults: kafka.TopicDefaults{
				Partitions: n.defaultPartitions, AutoCreate: n.cfg.TopicAutoCreate,
				Config:      func() topology.TopicConfig { return n.catalogue.EffectiveConfig(topology.Topic{}) },
				Partitioner: n.cfg.DefaultPartitioner,
			},
			Settings:  n.kafkaSettings(k.sockets[i].Addr()),
			DataDir:   n.cfg.DataDir,
			FetchZstd: n.cfg.KafkaFetchZstd, FetchVerifyAlways: n.cfg.KafkaFetchVerify == "always",
			Guard: n.guard, SCRAM: n.accounts, TLS: n.tls.client,
			Budget: n.coalescer.Budget(), Pools: n.listeners.pools.kafka, MaxRequestBytes: n.cfg.MaxRequestBytes,
			MaxFrameBytes: n.cfg.KafkaFrameBytes, MaxBufferedBytes: n.cfg.KafkaBufferedBytes,
			MaxConnections: n.cfg.MaxConnections, ConnLimit: n.files.clients, DrainTimeout: n.cfg.ShutdownTimeout,
			Logger: n.component("kafka"), Metrics: metrics,
		})
	}
	n.kafkaInterim = n.interimKafkaHost(host)
	if external := k.servers[1]; external != nil { // also without l.Relay, so that a rolling restart can enable it
		n.gossip.HandleTunnel(external.ServeRelay)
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
	*node
	listener int
}

func (c kafkaCluster) ID() uuid.UUID { return c.owner.ClusterID() }

func (c kafkaCluster) Level() topology.FeatureLevel { return c.featureLevel() }

// CutOff is false while every range has a quorum, even among a minority of the brokers. After a forced
// recovery, one survivor serves them all.
func (c kafkaCluster) CutOff() bool {
	if len(c.Live())+1 >= topology.Majority(c.members.Size()) {
		return false
	}
	routes := c.owner.Routes()
	lacksQuorum := func(r ownership.Route) bool { return !c.quorum.reachesLeader(r.Generation) }
	return len(routes) == 0 || slices.ContainsFunc(routes, lacksQuorum)
}

func (c kafkaCluster) CatchUp(ctx context.Context) error { return c.catalogue.CatchUp(ctx) }

// Brokers includes the peers that are down while this broker reaches no majority. Clients forget
// brokers that are not listed, and could not find the rest of the cluster again.
func (c kafkaCluster) Brokers() []kafka.Broker {
	if c.CutOff() {
		return c.brokers(func(topology.Ordinal, bool) bool { return true })
	}
	return c.withoutVanishing(c.brokers(func(_ topology.Ordinal, up bool) bool { return up }))
}

func (c kafkaCluster) DownBrokers() []kafka.Broker {
	return c.brokers(func(o topology.Ordinal, up bool) bool { return !up && int(o) < c.members.Size() })
}

func (c kafkaCluster) brokers(keep func(o topology.Ordinal, up bool) bool) (brokers []kafka.Broker) {
	for o := range topology.Ordinal(max(c.members.Cluster().Known(), int(c.members.Self())+1)) {
		info, up := c.gossip.Peer(o)
		if host, portText, err := net.SplitHostPort(info.Kafka[c.listener]); err == nil && keep(o, up) {
			port, _ := strconv.ParseInt(portText, 10, 32)
			brokers = append(brokers, kafka.Broker{Ordinal: o, Host: c.hostOf(info, up, host), Port: int32(port), Zone: info.Zone})
		}
	}
	return brokers
}

// warnAboutKafkaAddresses logs mistakes that neither broker can detect from its own settings.
func warnAboutKafkaAddresses(log zerolog.Logger, advertised, peerHas [2]string, peer topology.Ordinal, relay bool) {
	for i, own := range advertised {
		switch {
		case own == "":
		case slices.Contains(peerHas[:], own) && i == 1 && relay:
			log.Warn().Int("peer", int(peer)).Str("address", own).
				Msg("another broker advertises an identical Kafka address, which older librdkafka clients cannot use; advertise a host name")
		case slices.Contains(peerHas[:], own):
			log.Warn().Int("peer", int(peer)).Str("address", own).
				Msg("another broker advertises the same Kafka address; clients cannot reach both")
		case peerHas[i] == "":
			log.Warn().Int("peer", int(peer)).Str("address", own).
				Msg("another broker lacks this Kafka listener; clients cannot reach the partitions that it leads")
		}
	}
}

// kafkaSettings returns the settings that the Kafka listener at addr reports as broker configs.
func (n *cluster) kafkaSettings(addr net.Addr) kafka.Settings {
	cfg := &n.cfg
	s := kafka.Settings{
		ListenAddr: addr.String(), DataDir: cfg.DataDir, GroupRetention: n.clusterRetention.Period(conf.GroupRetention),
		MinSessionTimeout: groupmachine.MinSessionTimeout, MaxSessionTimeout: groupmachine.MaxSessionTimeout, MaxOffsetMetadataBytes: groupmachine.MaxMetadataBytes,
		MaxTransactionTimeout: cfg.TransactionMaxTimeout, TransactionalIDRetention: n.clusterRetention.Period(conf.TransactionalIDRetention),
	}
	if !cfg.FlushAlways {
		s.FlushInterval = cfg.FlushInterval
	}
	return s
}

func servesKafka(cfg *conf.Settings) bool { return cfg.Kafka.Enabled || cfg.KafkaExternal.Enabled }
