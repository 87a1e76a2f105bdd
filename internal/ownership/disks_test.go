package ownership

import (
	"errors"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// O12: admission of peers.
func TestO12Admit(t *testing.T) {
	r := member(t, 0, 3)
	r.see(1)
	restarted := func(change func(*topology.BrokerInfo)) topology.BrokerInfo {
		i := infoOf(1, 3)
		i.Run, i.Start = named(0x41, 1), 2
		change(&i)
		return i
	}
	for _, tc := range []struct {
		name string
		info topology.BrokerInfo
		want error
	}{
		{"the same run", infoOf(1, 3), nil},
		{"a restart", restarted(func(*topology.BrokerInfo) {}), nil},
		{"the start has not grown", restarted(func(i *topology.BrokerInfo) { i.Start = 1 }), ErrRestoredCopy},
		{"the start is lower", restarted(func(i *topology.BrokerInfo) { i.Start = 0 }), ErrRestoredCopy},
		{"another cluster", restarted(func(i *topology.BrokerInfo) { i.Cluster = named(0xc2, 0) }), ErrOtherCluster},
		{"no cluster yet", restarted(func(i *topology.BrokerInfo) { i.Cluster = uuid.Nil; i.Disk = named(0xd9, 1) }), nil},
		{"the ordinal of this broker", restarted(func(i *topology.BrokerInfo) { i.Ordinal = 0 }), ErrSameOrdinal},
	} {
		if err := r.m.Admit(tc.info); !errors.Is(err, tc.want) || tc.want == nil && err != nil {
			t.Errorf("%s: %v, want %v", tc.name, err, tc.want)
		}
	}
	r.step(PeerSeen{restarted(func(i *topology.BrokerInfo) { i.Disk = named(0xd2, 1) })})
	for range 2 { // persistently
		if err := r.m.Admit(restarted(func(i *topology.BrokerInfo) { i.Start = 9 })); !errors.Is(err, ErrSuperseded) {
			t.Fatalf("a replaced disk: %v", err)
		}
		r.start()
	}
}

// O12: a disk's highest start number survives a peer's restart, so an older copy is recognized.
func TestO12StartsAreRemembered(t *testing.T) {
	r := member(t, 0, 3)
	info := infoOf(1, 3)
	info.Start = 5
	r.step(PeerSeen{info})
	r.start()
	info.Start, info.Run = 4, named(0x41, 1)
	if err := r.m.Admit(info); !errors.Is(err, ErrRestoredCopy) {
		t.Errorf("a copy is admitted: %v", err)
	}
	info.Start = 6
	if err := r.m.Admit(info); err != nil {
		t.Errorf("the next start is refused: %v", err)
	}
}

// O12: a broker that learns that its disk was replaced stops, and does not start again.
func TestO12RefusedStaysRefused(t *testing.T) {
	r := member(t, 1, 3)
	r.ask(0, topology.Digest{Broker: infoOf(0, 3), Superseded: []topology.Replica{{Ordinal: 1, Disk: diskOf(1)}}})
	if i := find[Fatal](r.out); i < 0 || !errors.Is(r.out[i].(Fatal).Err, ErrSuperseded) {
		t.Fatal("it goes on")
	}
	st, err := Load(r)
	if err != nil || !st.Rejected {
		t.Fatalf("%v, refused %v", err, st.Rejected)
	}
}

// F1, O12: a rejection as a restored copy is final too. Other rejections are not.
func TestF1RestoredCopyStaysRefused(t *testing.T) {
	peer := member(t, 0, 3)
	peer.see(1)
	copied := infoOf(1, 3)
	copied.Run = named(0x41, 1) // the start number that was seen before, in another run
	why := peer.m.Admit(copied)
	r := member(t, 1, 3)
	r.step(Rejected{0, RejectionError(ErrOtherCluster.Error())})
	if find[Fatal](r.out) >= 0 {
		t.Fatal("it ends for a refusal that may pass")
	}
	r.step(Rejected{0, RejectionError(why.Error())})
	if i := find[Fatal](r.out); i < 0 || !errors.Is(r.out[i].(Fatal).Err, ErrRestoredCopy) {
		t.Fatal("it goes on")
	}
	if st, err := Load(r); err != nil || !st.Rejected {
		t.Fatalf("%v, refused %v", err, st.Rejected)
	}
}

// O12: a single node may continue with another disk, but not once the cluster has grown, because its
// generation may have been closed since.
func TestO12NotAloneAnyMore(t *testing.T) {
	r := newRig(t, 0, 3)
	r.disk, r.run = named(0xd2, 0), named(0x41, 0)
	r.start()
	r.see(1, 2)
	d := genesisOf(1)
	d.Ends, d.NoEnds = nil, true
	if got := r.ask(1, topology.Commit{Decision: d}).(topology.Committed); got.Outcome != topology.OutcomeAccepted {
		t.Fatalf("%+v", got)
	}
	r.pass(10 * time.Second)
	if len(r.seals) > 0 || len(r.m.history.Decisions()) > 1 {
		t.Fatal("it closes what its old disk was in alone")
	}
}

// O12: a message from a replaced disk can arrive after the decision that names its replacement.
func TestO12LateMessageSupersedesNoNewerDisk(t *testing.T) {
	r := member(t, 0, 3)
	other := infoOf(1, 3)
	other.Disk, other.Run = named(0xd2, 1), named(0x41, 1)
	r.step(PeerSeen{other})
	r.ask(1, topology.Digest{Broker: other})
	if err := r.m.Admit(infoOf(1, 3)); err != nil {
		t.Fatalf("after messages that may precede the generation: %v", err)
	}
	r.ask(1, topology.Digest{Broker: other, Open: r.m.history.OpenIDs()})
	if err := r.m.Admit(infoOf(1, 3)); !errors.Is(err, ErrSuperseded) {
		t.Errorf("after a digest that lists the generation: %v, want %v", err, ErrSuperseded)
	}
}

// O12: a broker that still sees a replaced disk as up must not name it in a successor. Every learner
// would then supersede the disk that replaced it.
func TestO12SuccessorNamesNoOlderDisk(t *testing.T) {
	r := member(t, 0, 3)
	older := infoOf(1, 3)
	older.Disk = named(0xd0, 1)
	r.see(2)
	r.step(PeerSeen{older})
	if r.m.proposer.attempts[r.gen(0).ID()] != nil {
		t.Error("the leader closes its generation for a disk that may be older than the named one")
	}
	next := r.m.planner.successor(reasonRestart, r.gen(0))
	if got, _ := next.Replica(1); got.Disk != diskOf(1) {
		t.Errorf("the successor names disk %v, want %v", got.Disk, diskOf(1))
	}
}

// diskAt returns the n-th disk of broker 1. The first is the one that genesis names.
func diskAt(n byte) topology.Replica { return topology.Replica{Ordinal: 1, Disk: named(0xd0+n, 1)} }

// meet introduces a disk of broker 1, which is the heir of the former ones.
func (r *rig) meet(disk topology.Replica, former ...topology.Replica) {
	digest := topology.Digest{Broker: infoOf(1, 3), Superseded: former}
	digest.Broker.Disk = disk.Disk
	digest.Broker.Run = disk.Disk
	for _, f := range former {
		digest.Former = append(digest.Former, f.Disk)
	}
	r.step(PeerSeen{digest.Broker})
	r.ask(1, digest)
}

func (r *rig) declare(disks ...topology.Replica) {
	r.t.Helper()
	if got := r.ask(r.self, topology.Recover{Lost: disks}).(topology.Recovered); got.Refused != "" {
		r.t.Fatal(got.Refused)
	}
}

// The second disk replaces the first, loses power, and continues as the third. The operator addresses
// a broker that has met none of them.
func TestO17DeclarationCoversOnlyEarlierDisks(t *testing.T) {
	witness := member(t, 0, 3)
	witness.meet(diskAt(1))
	witness.meet(diskAt(2))
	witness.meet(diskAt(3), diskAt(2))
	witness.start()

	r := member(t, 2, 3)
	r.ask(0, witness.m.gossiper.digest())
	r.start()
	r.declare(diskAt(1))
	for n, want := range map[byte]diskState{1: diskReplaced, 2: diskInherited, 3: diskActive} {
		if got := r.m.disks.state(diskAt(n)); got != want {
			t.Errorf("disk %d has state %d, want %d", n, got, want)
		}
	}
	if lost := r.m.gossiper.digest().Lost; len(lost) != 1 || r.m.AllDisksLost(1) {
		t.Errorf("declaring the first disk gave up on its successors; lost: %v", lost)
	}
	if why := r.m.members.whyUnavailable(diskAt(2)); why != "down" {
		t.Errorf("an heir that is down is reported as %q", why)
	}

	r.declare(diskAt(3))
	if lost := r.m.gossiper.digest().Lost; len(lost) != 3 || !r.m.AllDisksLost(1) {
		t.Errorf("declaring the last disk did not cover its predecessors; lost: %v", lost)
	}
}

// A peer may know that a disk is superseded, but not by which.
func TestO17DeclarationWithoutKnownSuccessors(t *testing.T) {
	r := member(t, 0, 3)
	r.meet(diskAt(3))
	r.step(PeerDown{1})
	r.ask(2, topology.Digest{Broker: infoOf(2, 3), Superseded: []topology.Replica{diskAt(1), diskAt(2)}})
	r.declare(diskAt(1))
	if r.m.disks.state(diskAt(2)) == diskLost {
		t.Error("the declaration covers a disk that may be newer")
	}
	r.declare(diskAt(3))
	if !r.m.AllDisksLost(1) {
		t.Error("declaring the active disk did not cover the superseded ones")
	}
}

// A peer that never met the second disk reports the third as the successor of the first.
func TestO12LateMessageSupersedesNoReportedSuccessor(t *testing.T) {
	r := member(t, 0, 3)
	r.ask(2, topology.Digest{Broker: infoOf(2, 3), Replaced: []topology.Replacement{{Old: diskAt(1), Successor: diskAt(3).Disk}}})
	r.meet(diskAt(2))
	if r.m.disks.superseded(diskAt(3)) {
		t.Error("a late message from the second disk superseded the third")
	}
}

func TestO12ContradictorySuccessorsLoseNothing(t *testing.T) {
	r := member(t, 0, 3)
	r.ask(2, topology.Digest{Broker: infoOf(2, 3), Replaced: []topology.Replacement{
		{Old: diskAt(1), Successor: diskAt(2).Disk},
		{Old: diskAt(2), Successor: diskAt(1).Disk},
	}})
	if r.m.AllDisksLost(1) {
		t.Error("the broker is given up without a declaration")
	}
}
