package groupmachine

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (d *driver) consumerHeartbeat(id string, epoch int32) *result[core.ConsumerAssignment] {
	r := core.ConsumerHeartbeat{
		Group: "g", KafkaIdentity: core.KafkaIdentity{MemberID: id}, Epoch: epoch,
		Topics: []string{"orders"}, RebalanceTimeout: rebalanceTimeout, Owned: []core.KafkaPartitions{},
	}
	return call(d, func(reply Reply[core.ConsumerAssignment]) {
		d.m.ConsumerHeartbeat(d.now, d.principal, r, consumergroup.Match{}, reply)
	})
}

func (d *driver) describe() string {
	g := call(d, func(r Reply[core.KafkaGroup]) { d.m.Describe("g", r) }).value
	return fmt.Sprint(g.Type, " ", g.State, " ", len(g.Members))
}

// owning makes c a cooperative consumer of "orders" that owns the given partitions.
func (c *client) owning(partitions ...int32) *client {
	metadata := kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"orders"}}
	metadata.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: partitions}}
	c.request.ProtocolType, c.request.Protocols = consumerProtocol, []core.KafkaProtocol{{Name: "sticky", Metadata: metadata.AppendTo(nil)}}
	return c
}

func ordersAssignment(partitions ...int32) string {
	return string(encodeAssignment([]byte{0, 1}, []core.KafkaPartitions{{Topic: "orders", Partitions: partitions}}))
}

func TestK9ConversionKeepsOwners(t *testing.T) {
	d := newDriver(t)
	old := d.client("").owning(0, 1).join()
	d.advance(time.Second)
	d.expect(old.sync(ordersAssignment(0)).err, nil) // it has yet to revoke 1

	joined := d.consumerHeartbeat("new", 0).value
	d.expect(len(joined.Partitions), 0)
	d.failOver()
	d.expect(d.describe(), "consumer Reconciling 2")
	d.expect(d.commit(old.session(), 1).err, nil)
	d.expect(old.heartbeat(), core.ErrRebalancing)
	d.expect(string(old.owning(0).join().sync("").value.Assignment), ordersAssignment(0))
	d.expect(fmt.Sprint(d.consumerHeartbeat("new", joined.Epoch).value.Partitions[0].Partitions), "[1]")
	d.expect(old.heartbeat(), nil)
	d.expect(d.describe(), "consumer Stable 2")

	d.expect(d.consumerHeartbeat("new", -1).err, nil)
	d.failOver()
	d.expect(d.describe(), "classic PreparingRebalance 1")
	d.expect(d.commit(old.session(), 2).err, nil)
	d.expect(old.heartbeat(), core.ErrRebalancing)
	d.expect(old.join().value.Leader, old.value.MemberID)
}

func TestRejectedConversionChangesNothing(t *testing.T) {
	d := newDriver(t)
	a, _ := d.stablePair("", "") // of Kafka Connect
	d.expect(errors.Is(d.consumerHeartbeat("new", 0).err, topology.ErrUnknownGroup), true)
	d.expect(a.heartbeat(), nil)
	d.expect(d.describe(), "classic Stable 2")
}

func TestConsumerGroupLifeCycle(t *testing.T) {
	d := newDriver(t)
	configure := func(sessionMS int32) error {
		patch := core.KafkaGroupConfigPatch{SessionMS: &sessionMS}
		return call(d, func(r Reply[struct{}]) { d.m.AlterGroupConfig(d.now, "", "g", patch, r) }).err
	}
	d.expect(errors.Is(configure(5000), topology.ErrInvalid), true) // the heartbeat interval
	d.expect(configure(6000), nil)
	s := core.KafkaSession{Group: "g", KafkaIdentity: core.KafkaIdentity{MemberID: "a"}, Generation: d.consumerHeartbeat("a", 0).value.Epoch}
	for i := range topology.Offset(100) { // causes snapshots
		d.expect(d.commit(s, i).err, nil)
	}
	d.failOver()
	d.expect(d.commit(outsider, 1).err, core.ErrUnknownMember)
	d.expect(d.commitTxn(s, txnOf(7, 1), 1), nil)
	d.endTxn(txnOf(7, 1), true)
	s.Generation++
	d.expect(d.commit(s, 1).err, core.ErrStaleMember)
	d.expect(d.commitTxn(s, txnOf(7, 2), 1), core.ErrIllegalGeneration)
	d.expect(call(d, func(r Reply[struct{}]) { d.m.Delete("g", r) }).err, core.ErrGroupNotEmpty)
	d.m.Sweep(d.now, d.now.Add(time.Hour))
	d.advance(6 * time.Second)
	d.expect(d.describe(), "consumer Empty 0")
	d.expect(d.commit(outsider, 1).err, nil)
	d.advance(time.Hour)
	d.m.Sweep(d.now, d.now)
	d.expect(d.m.Bytes(), 0)
}

func TestConsumerMembersAreBounded(t *testing.T) {
	d := newDriver(t)
	for i := 0; d.consumerHeartbeat(fmt.Sprint(i), 0).err == nil; i++ {
		d.expect(i < 100, true)
	}
	d.expect(d.rejections, 1)
	d.advance(time.Minute)
	d.expect(d.consumerHeartbeat("later", 0).err, nil)
}
