package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const mtu = 1400

func onThreeAndFive(t *testing.T, test func(cluster)) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { test(start(t, size)) })
		})
	}
}

func TestBrokerWithAWrongMTU(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		for peer := range c.Size() {
			c.Network.LimitPackets(c.Host(victim), c.Host(peer), mtu)
		}
		for _, d := range []time.Duration{recoveryTime, 5 * time.Second} {
			c.writeFor(d)
			c.expectSidelined(topology.CauseNetwork)
		}
		c.Network.Heal()
		c.awaitHealth()
	})
}

func TestOneCutLink(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		c.Network.Cut(c.Host(0), c.Host(victim))
		c.outlastBrokenLink()
	})
}

func TestOneLinkWithAWrongMTU(t *testing.T) {
	integration.Simulation(t)
	onThreeAndFive(t, func(c cluster) {
		c.Network.LimitPackets(c.Host(0), c.Host(victim), mtu)
		c.outlastBrokenLink()
	})
}

func (c cluster) outlastBrokenLink() {
	generations := len(c.status().Generations)
	c.writeFor(recoveryTime)
	for broker := range c.Size() {
		c.expectServedAt(broker)
	}
	troubles := c.status().Brokers[0].Troubles
	namesLink := slices.ContainsFunc(troubles, func(t topology.Trouble) bool {
		return t.RelayedPeer != nil && *t.RelayedPeer == victim && strings.Contains(t.What, "link to broker 1")
	})
	if !namesLink {
		c.t.Errorf("the status does not name the link: %v", troubles)
	}
	c.Network.Heal()
	c.awaitHealth()
	if elections := len(c.status().Generations) - generations; elections > 0 {
		c.t.Errorf("%d elections", elections)
	}
}
