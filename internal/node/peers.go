package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/producing"
)

// Send queue limits per peer connection, in bytes. Replication is also limited by its window.
const (
	replicationSlack = 64 << 20
	forwardingQueue  = 64 << 20
)

func (n *cluster) makeGossip() (err error) {
	crossZone := map[string]prometheus.Counter{}
	for _, purpose := range []string{"replication", "forwarding", "streaming", "gossip"} {
		crossZone[purpose] = crossZoneBytes(n.registry, purpose)
	}
	options := interbroker.Options{
		Logger: n.log, Registerer: n.registry, CrossZone: crossZone,
		TLS: n.tls.peer, Listen: n.options.Listen, Dial: n.options.Dial,
		LookupHost: n.options.LookupHost, StreamIDs: n.options.PeerStreamIDs,
	}
	options.OnPing = func(peer topology.Ordinal, took time.Duration) { n.health.Pinged(peer, took) }
	options.Patience = func() time.Duration { return n.health.Assessment().Patience }
	if n.cfg.StatefulSet != "" {
		if n.endpoints, err = kube.NewEndpoints(kube.Config{StatefulSet: n.cfg.StatefulSet, Logger: n.log}, n.members.Cluster().Hosts[0]); err != nil {
			return err
		}
		options.LookupHost = n.endpoints.LookupHost
	}
	n.gossip = interbroker.NewGossiper(n.cfg.Gossip(), n.members, n.db, n.store, options)
	n.calls = call.NewSet(n.members.Self(), n.gossip)
	n.levels = &lifecycle.Levels{DB: n.db, Peers: n.gossip, Members: n.members, Live: n.Live, Replicas: n.Replicas, Logger: n.log}
	n.levels.Register(n.calls)
	n.gossip.RegisterReroutedMessageListener(forwardingQueue, n.later.receive)
	return n.gossip.Init()
}

// openGossip binds the peer ports. They bypass client authentication, so a broker that
// authenticates clients and cannot have peers leaves them closed.
func (n *node) openGossip() error {
	n.handleCalls(n.calls.Calls())
	n.gossip.RegisterHostUpDownListener(peerWatcher{n})
	if n.cfg.Auth.Enabled() && !n.cfg.MayHavePeers() {
		return nil
	}
	return n.gossip.AcceptConnections()
}

func (n *cluster) handleCalls(calls map[string]func(context.Context, topology.Ordinal, []byte) ([]byte, error)) {
	for name, h := range calls {
		n.gossip.HandleCall(name, h)
	}
}

// runGossip keeps connections to the other brokers until ctx ends.
//
// Slow lookups or handshakes connect the peers seconds apart. This broker takes no range until they are
// over, because a follower that is not connected yet would replace it.
func (n *cluster) runGossip(ctx context.Context) error {
	n.fitness.setConnecting(n.owner, true)
	n.gossip.OpenConnections()
	n.gossip.AwaitFirstContacts(ctx, func() []topology.Ordinal { return leadersOf(n.owner.Routes()) })
	n.fitness.setConnecting(n.owner, false)
	<-ctx.Done()
	n.gossip.Close()
	return nil
}

// leadersOf returns each leader of the routes once.
func leadersOf(routes []ownership.Route) (list []topology.Ordinal) {
	for _, route := range routes {
		list = append(list, route.Generation.Leader)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// neighbors returns the replicas of the ranges that self replicates.
func neighbors(routes []ownership.Route, self topology.Ordinal) (list []topology.Ordinal) {
	for _, route := range routes {
		if _, ok := route.Generation.Replica(self); ok {
			list = append(list, route.Generation.Ordinals()...)
		}
	}
	return list
}

// forwarder implements producing.Forwarder on the peer data connections.
type forwarder struct{ g interbroker.Gossiper }

func (f forwarder) Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
	answer, err := f.g.SendToLeader(ctx, to, frame, release)
	if errors.Is(err, interbroker.ErrNotSent) {
		err = fmt.Errorf("%w: %w", producing.ErrNotSent, err)
	}
	return answer, err
}

// peerWatcher passes peer liveness to ownership, health, the catalogue and the consumer groups.
type peerWatcher struct{ n *node }

func (w peerWatcher) OnHostUp(b topology.BrokerInfo) {
	warnAboutKafkaAddresses(w.n.log, w.n.kafkaAddrs, b.Kafka, b.Ordinal, w.n.cfg.KafkaExternal.Relay)
	w.n.owner.PeerSeen(b)
	w.n.health.PeerUp(b)
	w.n.clusterRetention.PeerUp()
	w.n.catalogue.PeerUp()
	w.n.consumers.PeerUp()
	w.n.reads.Reader.WakeAll()
}

func (w peerWatcher) OnHostDown(b topology.BrokerInfo) {
	w.n.owner.PeerDown(b.Ordinal)
	w.n.health.PeerDown(b.Ordinal)
}

func (w peerWatcher) OnHostShuttingDown(b topology.BrokerInfo) {
	w.n.listeners.kafka.goodbyes.Store(b.Ordinal, b.Run)
	w.n.owner.Goodbye(b)
}
