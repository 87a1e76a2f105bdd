//go:build integration

package health

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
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

func TestImpairedBrokerDisconnectsKafkaClients(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := start(t, 3)
		c.Slow(victim, 300*time.Millisecond)
		if !c.disconnectsKafkaClientWithin(recoveryTime) {
			t.Error("the client stayed connected")
		}
		time.Sleep(recoveryTime)
		if c.disconnectsKafkaClientWithin(recoveryTime) {
			t.Error("a client was disconnected after the ranges had moved")
		}
		c.Network.Heal()
	})
}

func (c cluster) disconnectsKafkaClientWithin(d time.Duration) bool {
	conn, err := c.Dial(c.t.Context(), "tcp", c.Host(victim)+":9092")
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(d))
	request := kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1)
	if _, err := conn.Write(request); err != nil {
		c.t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, conn)
	return !errors.Is(err, os.ErrDeadlineExceeded)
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
