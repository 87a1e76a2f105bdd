package node

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/lifecycle"
)

// troubles returns what an operator should fix although this broker runs. It does not block.
func (n *cluster) troubles() []topology.Trouble {
	return slices.Concat(n.diskTroubles(), n.strandedTroubles(), n.certificateTroubles(), n.rejections.troubles(), n.linkTroubles(),
		n.clockWatch.Troubles(), n.clusterRetention.Troubles(), n.logTroubles())
}

// diskTroubles reports this broker's own errors in writing and reading.
func (n *cluster) diskTroubles() (list []topology.Trouble) {
	_, writeErr := n.replica.WriteFailure()
	writeErr = cmp.Or(writeErr, n.health.ProbeFailure())
	if writeErr != nil && !n.store.LastDiskUsage().Full { // the status reports a full disk itself
		list = append(list, topology.Trouble{
			What:  "its disk rejects writes: " + writeErr.Error(),
			Do:    "Check its volume's free space and inodes (df -i), permissions and kernel log. The broker resumes by itself.",
			Fails: topology.WorkWrites,
		})
	}
	if err := n.store.ReadFailure(); err != nil {
		list = append(list, topology.Trouble{
			What:  "it cannot read some of its records: " + err.Error(),
			Do:    "Check the file's owner and permissions, and the kernel log. If the file is gone, restart the broker to fetch it again. Until then, reads use another replica if there is one.",
			Fails: topology.WorkReads,
		})
	}
	return list
}

// strandedTroubles names the volumes of removed brokers whose records are on no running broker.
func (n *cluster) strandedTroubles() []topology.Trouble {
	needed := n.replica.NeededBrokers()
	if len(needed) == 0 {
		return nil
	}
	return []topology.Trouble{lifecycle.StrandedTrouble(n.cfg.StatefulSet, needed, n.owner.Generations())}
}

// certificateTroubles reports this broker's expired certificates. Open connections outlast them, so
// nothing else shows the fault until a broker restarts.
func (n *cluster) certificateTroubles() (list []topology.Trouble) {
	const renew = "Renew the certificate. The broker reloads its files without a restart."
	if peer := n.tls.peer; peer.Enabled() && n.members.Size() > 1 {
		if err := peer.Source.CheckExpiry(); err != nil {
			what := "its peer certificate allows no new connection to other brokers: " + err.Error()
			list = append(list, topology.Trouble{What: what, Do: renew, Fails: topology.WorkPeers})
		}
	}
	if client := n.tls.client; client.Enabled() {
		if err := client.Source.CheckExpiry(); err != nil {
			what := "clients reject its certificate: " + err.Error()
			list = append(list, topology.Trouble{What: what, Do: renew, Fails: topology.WorkClients})
		}
	}
	return list
}

// linkTroubles reports the running peers that this broker cannot reach directly.
func (n *cluster) linkTroubles() (list []topology.Trouble) {
	for peer, detail := range n.gossip.TLSFailures() {
		list = append(list, topology.Trouble{
			What:  fmt.Sprintf("its TLS handshake with broker %d fails: %s", peer, detail),
			Do:    "Check the peer certificates, CA files and clocks of both brokers. They reload the files and reconnect by themselves.",
			Peer:  &peer,
			Fails: topology.WorkPeers,
		})
	}
	for _, fault := range n.gossip.PathFaults() {
		if fault.Relayed {
			list = append(list, topology.Trouble{
				What: fmt.Sprintf("its link to broker %d is broken, so broker %d relays their traffic", fault.Peer, fault.Via),
				Do:   "Check the routes, firewall rules and MTU between the two hosts. They reconnect by themselves.",

				RelayedPeer: &fault.Peer,
			})
		}
	}
	slices.SortFunc(list, func(a, b topology.Trouble) int { return cmp.Compare(a.What, b.What) })
	return list
}

var failingDesc = prometheus.NewDesc("skein_broker_failing",
	"1 while a part of this broker's work fails with an error: writes, reads, peers, clients. The cluster status shows the error.",
	[]string{"work"}, nil)

// failureCollector exports the troubles for which work fails.
type failureCollector struct{ n *cluster }

func (failureCollector) Describe(ch chan<- *prometheus.Desc) { ch <- failingDesc }

func (c failureCollector) Collect(ch chan<- prometheus.Metric) {
	troubles := c.n.later.brokerStatus().Troubles
	for _, work := range []topology.Work{topology.WorkWrites, topology.WorkReads, topology.WorkPeers, topology.WorkClients} {
		fails := slices.ContainsFunc(troubles, func(t topology.Trouble) bool { return t.Fails == work })
		ch <- prometheus.MustNewConstMetric(failingDesc, prometheus.GaugeValue, metric.Of(fails), string(work))
	}
}
