//go:build integration

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
	"github.com/skeinmq/skein/internal/replication"
)

// unwritableFor is how long a broker reports a failed write (O19).
const unwritableFor = 6 * time.Second

// statusSource feeds the real admin.Admin, as package node would. A status needs none of the embedded
// interfaces' other methods.
type statusSource struct {
	admin.Ownership
	admin.Repair
	b *broker
}

func (src statusSource) ClusterID() uuid.UUID               { return src.b.self().Cluster }
func (src statusSource) Generations() []topology.Generation { return nil }
func (src statusSource) Self() topology.Ordinal             { return src.b.ordinal }
func (statusSource) RepairStatus() topology.RepairStatus    { return topology.RepairStatus{} }

func (src statusSource) Cluster() discovery.Cluster {
	return discovery.Cluster{Epoch: src.b.epoch, Hosts: make([]string, src.b.size)}
}

// These interfaces have a method of their own name, so they can be embedded only under another.
type (
	unusedLogs   = admin.Logs
	unusedGroups = admin.Groups
)

type spaciousLogs struct{ unusedLogs }

func (spaciousLogs) LastDiskUsage() data.DiskUsage { return data.DiskUsage{} }

func (b *broker) admin() *admin.Admin {
	src := statusSource{b: b}
	a, err := admin.New(admin.Config{
		Topics: struct{ admin.Topics }{}, Groups: struct{ unusedGroups }{}, Logs: spaciousLogs{},
		Ownership: src, Members: src, Repair: src,
		Broker:        admin.Broker{Version: "sim", Disk: b.disk.id, Run: b.run, Ports: func() map[string]int { return nil }},
		StoredBytes:   b.store.Bytes,
		Founding:      func() string { return "" },
		StopRequested: func() bool { return false },
		Produced:      func() (records, bytes int64) { return 0, 0 },
		Troubles:      b.troubles,
		DialError:     func(topology.Ordinal) error { return nil },
		Impairments:   func() map[topology.Ordinal]topology.Impairment { return b.health.assessment.Impaired },
		Zones:         func() placement.Zones { return b.owner.machine.Zones() },
		Levels:        func() topology.FeatureLevels { return topology.FeatureLevels{Active: topology.LatestLevel} },
		Ranges:        b.rangeStatuses,
		Others: func(context.Context) (list []topology.BrokerStatus) {
			for _, peer := range b.respondingPeers() {
				list = append(list, peer.admin().Status())
			}
			return list
		},
	})
	b.s.expect(err == nil, "admin: %v", err)
	return a
}

func (b *broker) respondingPeers() []*broker {
	return slices.DeleteFunc(slices.Clone(b.s.here()), func(o *broker) bool {
		linked := b.s.net.open(b.ordinal, o.ordinal) && b.s.net.open(o.ordinal, b.ordinal)
		return o == b || !o.up || !b.peers[o.ordinal].up || !linked
	})
}

// observeWrite is the twin of watchedStore.observe in package replication.
func (r *replica) observeWrite(err error) {
	if errors.Is(err, topology.ErrDiskFull) || errors.As(err, new(syscall.Errno)) {
		r.writeErr = err
		r.writeFailedAt = r.b.s.now
	}
}

func (b *broker) troubles() []topology.Trouble {
	r := b.replica
	if r.writeErr == nil || b.s.now-r.writeFailedAt >= unwritableFor {
		return nil
	}
	return []topology.Trouble{{What: fmt.Sprint("its disk rejects writes: ", r.writeErr), Fails: topology.WorkWrites}}
}

// rangeStatuses is the twin of cluster.ranges in package node.
func (b *broker) rangeStatuses() (list []topology.RangeStatus) {
	replicated := b.replica.core.Status(b.now())
	for _, r := range b.owner.machine.Info() {
		out := topology.RangeStatus{Generation: r.Generation, State: topology.RangeOpen, Waits: r.Waits}
		switch {
		case r.Waits != "":
			out.State = topology.RangeWaiting
		case r.Sealed:
			out.State = topology.RangeBetween
		}
		for _, s := range replicated {
			if s.Generation.ID() == r.Generation.ID() && s.Role != "none" {
				out.Replicas = b.replicaStatuses(s)
			}
		}
		list = append(list, out)
	}
	return list
}

func (b *broker) replicaStatuses(s replication.RangeStatus) []topology.ReplicaStatus {
	g := s.Generation
	leads := s.Role == "leader"
	own := topology.ReplicaStatus{Ordinal: b.ordinal, Disk: b.disk.id, Role: s.Role, Connected: leads, InStep: leads}
	if !b.replica.complete(g) {
		own.Missing = 1
	}
	list := []topology.ReplicaStatus{own}
	for _, f := range s.Followers {
		named, _ := g.Replica(f.Ordinal)
		list = append(list, topology.ReplicaStatus{
			Ordinal: f.Ordinal, Disk: named.Disk, Role: "follower", Connected: f.Connected, InStep: f.InSync && f.KeepsUp,
			LagRecords: f.Lag, Missing: -1, Fault: f.Fault,
		})
	}
	return list
}

// view returns what the command line learns by asking this broker.
func (b *broker) view() upkeep.View {
	info, err := b.admin().DescribeCluster(context.Background(), core.Caller{})
	b.s.expect(err == nil, "status: %v", err)
	v := upkeep.View{
		Overview: topology.Overview{Size: info.Size, Epoch: info.Epoch, Ranges: info.Ranges, Brokers: info.Brokers, FeatureLevels: info.FeatureLevels},
		Surveys:  map[topology.Ordinal]topology.Survey{},
	}
	for _, o := range append(b.respondingPeers(), b) {
		v.Surveys[o.ordinal] = topology.Survey{BrokerStatus: o.admin().Status(), Size: o.size, Epoch: o.epoch}
	}
	return v
}
