package groupmachine

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func newDriverOf(t *testing.T, maxBytes int) *driver {
	d := newDriver(t)
	d.maxBytes = maxBytes
	d.failOver()
	return d
}

// stores commits the first partitions of "orders", and reports whether all were accepted.
func (d *driver) stores(principal, group string, partitions, metadataBytes int) bool {
	d.principal = principal
	offsets := make([]Offset, partitions)
	for i := range offsets {
		offsets[i] = Offset{Partition: Partition{"orders", topology.Partition(i)}, Metadata: make([]byte, metadataBytes)}
	}
	r := d.commitAll(core.KafkaSession{Group: group, Generation: -1}, offsets...)
	d.expect(r.err, nil)
	return len(r.value) == 0
}

// fill creates groups until one is rejected.
func (d *driver) fill(principal string, partitions, metadataBytes int) {
	for d.ids++; d.stores(principal, fmt.Sprint("filler-", d.ids), partitions, metadataBytes); d.ids++ {
	}
}

func TestOnePrincipalCannotFillAShard(t *testing.T) {
	for name, size := range map[string][2]int{"groups": {1, 0}, "offsets": {200, 0}, "metadata": {2, MaxMetadataBytes}} {
		t.Run(name, func(t *testing.T) {
			d := newDriverOf(t, 1<<20)
			for range 3 {
				d.fill("a", size[0], size[1])
				d.expect(d.m.held["a"] <= d.maxBytes, true)
				held := d.m.held["a"]
				d.failOver()
				d.expect(d.m.held["a"], held)
			}
			d.expect(d.rejections, 3)
			d.expect(d.stores("b", "b.group", 200, 0), true)
		})
	}
}

func TestExistingGroupWorksInFullPools(t *testing.T) {
	for _, principal := range []string{"", "a"} {
		d := newDriverOf(t, 1<<20)
		d.expect(d.stores(principal, "g", 1, 0), true)
		d.fill(principal, 1, 0)
		d.members.Charge("others", fair.Bound(d.members.Limit()))
		d.expect(d.stores(principal, "new", 1, 0), false)

		leader, _ := d.stablePair("", "")
		added := Partition{"orders", 1}
		r := d.commitAll(leader.session(), Offset{Partition: orders, Offset: 7, Metadata: make([]byte, MaxMetadataBytes)},
			Offset{Partition: added, Metadata: make([]byte, MaxMetadataBytes)})
		d.expect(r.err, nil)
		d.expect(fmt.Sprint(r.value), fmt.Sprint(map[Partition]bool{added: true}))
		d.failOver()
		d.expect(d.fetch().value[0].Offset, topology.Offset(7))
	}
}

func TestLongerMetadataIsBounded(t *testing.T) {
	d := newDriverOf(t, 1<<20)
	d.expect(d.stores("a", "g", 4000, 0), true)
	d.expect(d.stores("a", "g", 4000, MaxMetadataBytes), false)
	d.expect(d.stores("a", "g", 4000, metadataAllowance), true)
}

func TestLargeAnonymousGroupsLeaveTheReserve(t *testing.T) {
	d := newDriverOf(t, 10<<20)
	d.fill("", 1000, 0)
	for i := range 100 {
		d.expect(d.stores("", fmt.Sprint("small-", i), 12, 0), true)
	}
}

func TestOneAnonymousClientCannotBlockNewGroups(t *testing.T) {
	d := newDriverOf(t, 1<<20)
	create := func(host, clientID string) bool {
		d.ids++
		s := core.KafkaSession{Group: fmt.Sprint("g", d.ids), Generation: -1, ClientHost: host, ClientID: clientID}
		return len(d.commitAll(s, Offset{Partition: Partition{"orders", 0}}).value) == 0
	}
	for create("/10.0.0.1", "tool") {
	}
	d.failOver()
	d.expect(create("/10.0.0.1", "tool"), false)
	d.expect(create("/10.0.0.1", "app"), true)
	d.expect(d.m.groups[fmt.Sprint("g", d.ids)].Owner, "") // the lag monitor sees one principal
	for create("/10.0.0.1", fmt.Sprint("tool-", d.ids)) {
	}
	for range 10 {
		d.expect(create("/10.0.0.2", "tool"), true)
	}
}

func TestGrowthOfAnothersGroupIsChargedToTheCaller(t *testing.T) {
	d := newDriverOf(t, 1<<20)
	d.expect(d.stores("b", "g", 1, 0), true)
	d.expect(d.stores("a", "g", 1, 0), true)
	d.expect(d.m.Owner("g"), "b")
	d.expect(d.stores("a", "g", 100, 0), true)
	d.expect(d.m.held["b"], 0)
}

func TestMembersHaveAShare(t *testing.T) {
	d := newDriverOf(t, 1<<20)
	join := func(principal, group string) error {
		d.principal = principal
		c := d.client("", "range")
		c.request.Group, c.request.Protocols[0].Metadata = group, make([]byte, 4096)
		c.join()
		d.advance(time.Second)
		return c.err
	}
	for i := 0; join("a", fmt.Sprint("a", i)) == nil; i++ {
	}
	held := d.members.Held("a")
	d.expect(held > 0 && held <= d.members.Limit(), true)
	d.failOver()
	d.expect(d.members.Held("a"), held)
	d.expect(join("a", "more"), core.ErrGroupFull)
	d.expect(join("b", "b"), nil)
	d.advance(time.Hour)
	d.expect(d.members.Used(), int64(0))
}

// The stored records name no owners.
func TestStoredStateAboveTheLimitLoads(t *testing.T) {
	const stored = `{"group":%q,"offsets":[{"topic":"orders","partition":0,` +
		`"topicId":"00000000-0000-0000-0000-000000000000","offset":7,"leaderEpoch":-1}]}`
	d := newDriverOf(t, 1<<20)
	d.log = [][]byte{fmt.Appendf(nil, stored, "g")}
	for i := range 4000 {
		d.log = append(d.log, fmt.Appendf(nil, stored, fmt.Sprint("stored-", i)))
	}
	d.failOver()
	size := d.m.bytes
	d.expect(size > 2*d.maxBytes, true)
	d.expect(len(d.m.groups), len(d.log))
	d.expect(d.m.groups["g"].offsets[Partition{"orders", 0}].Offset, topology.Offset(7))
	d.expect(d.m.held[""], size)
	d.principal = "a"
	d.stablePair("", "")
	d.expect(d.m.Owner("g"), "a")
	d.expect(d.stores("b", "b.group", 100, 0), true)
	d.fill("a", 100, 0)
	d.expect(d.m.bytes <= size+d.maxBytes/4, true)
}

func TestImportHoldsTheGroupsOfAllPrincipals(t *testing.T) {
	const partitions = 100
	source := newDriverOf(t, 1<<20)
	for _, principal := range []string{"a", "b", "c"} {
		source.fill(principal, partitions, 0)
	}
	target := newDriverOf(t, 1<<20)
	imports := func(group string) bool {
		offsets := make([]Offset, partitions)
		for i := range offsets {
			offsets[i] = Offset{Partition: Partition{"orders", topology.Partition(i)}, Imported: true}
		}
		r := target.commitAll(core.KafkaSession{Group: group, Generation: -1}, offsets...)
		target.expect(r.err, nil)
		return len(r.value) == 0
	}
	for group := range source.m.groups {
		target.expect(imports(group), true)
	}
	for i := 0; imports(fmt.Sprint("more-", i)); i++ {
		target.expect(target.m.Bytes() < 3<<19, true)
	}
}
