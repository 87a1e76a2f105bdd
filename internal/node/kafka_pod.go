package node

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// interimKafkaHost returns this broker's topology.BrokerInfo.KafkaInterim. An address that the operator
// chose has none.
func (n *node) interimKafkaHost(listed string) string {
	if host, _, _ := net.SplitHostPort(n.kafkaAddrs[0]); host != listed || !n.cfg.PodIP.IsValid() {
		return ""
	}
	var cert *x509.Certificate
	if n.tls.client.Enabled() {
		cert = n.tls.client.Source.Certificate()
	}
	host, err := kube.InterimHost(context.Background(), net.DefaultResolver, listed, n.cfg.PodIP, cert) // has its own timeout
	if err != nil {
		n.log.Warn().Err(err).Msg("Kafka clients may not reach this pod until their DNS caches expire; see docs/deploy/chart.md")
	}
	return host
}

// hostOf returns the host at which clients reach a broker now, given the one that it advertises.
func (c kafkaCluster) hostOf(b topology.BrokerInfo, up bool, advertised string) string {
	if c.listener == 0 && up && b.KafkaInterim != "" && time.Since(time.UnixMilli(b.ReadyFrom)) < kube.InterimPeriod {
		return b.KafkaInterim
	}
	return advertised
}

// withoutVanishing omits the pods that are stopping and lead nothing any more, unless no others remain.
// Clients must forget them now: their addresses will soon drop packets, and a client that asks one for
// metadata waits for its connection timeout.
func (c kafkaCluster) withoutVanishing(brokers []kafka.Broker) []kafka.Broker {
	if c.listener != 0 || !c.cfg.PodIP.IsValid() {
		return brokers
	}
	staying := slices.DeleteFunc(slices.Clone(brokers), func(b kafka.Broker) bool {
		info, _ := c.gossip.Peer(b.Ordinal)
		goodbye, _ := c.listeners.kafka.goodbyes.Load(b.Ordinal)
		stopping := goodbye == info.Run || int(b.Ordinal) >= c.members.Size() || b.Ordinal == c.members.Self() && c.stopping.Load()
		return stopping && !slices.ContainsFunc(c.owner.Routes(), func(r ownership.Route) bool { return r.Generation.Leader == b.Ordinal })
	})
	if len(staying) == 0 {
		return brokers
	}
	return staying
}
