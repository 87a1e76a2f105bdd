package admin

import (
	"context"
	"maps"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DescribeBroker implements core.ClusterAdmin.
func (a *Admin) DescribeBroker(context.Context, core.Caller) (topology.Survey, error) {
	members := a.cfg.Members.Cluster()
	s := topology.Survey{BrokerStatus: a.Status(), Cluster: a.cfg.Ownership.ClusterID(), Size: members.Size(), Epoch: members.Epoch}
	s.Host, _ = members.Host(s.Ordinal)
	s.DrainRate, s.DrainTimeoutMS = a.cfg.Broker.DrainRate, a.cfg.Broker.DrainTimeout.Milliseconds()
	if s.Repair.Overridden {
		s.DrainRate = s.Repair.RateLimit
	}
	s.Settings, s.Kafka = a.cfg.Broker.Settings(), a.cfg.Broker.Kafka()
	if s.Ranges == nil {
		s.Ranges = []topology.RangeStatus{}
	}
	for i := range s.Ranges {
		if s.Ranges[i].Replicas == nil {
			s.Ranges[i].Replicas = []topology.ReplicaStatus{}
		}
	}
	return s, nil
}

// Status returns this broker's status, as reported to peers.
func (a *Admin) Status() topology.BrokerStatus {
	b, reasons := &a.cfg.Broker, a.reasons()
	s := topology.BrokerStatus{
		Ordinal: a.cfg.Members.Self(), Ready: len(reasons) == 0, Reasons: reasons,
		Version: b.Version, Disk: &b.Disk, FormerDisks: b.FormerDisks, Run: &b.Run, Started: b.Started.UTC(), Ports: b.Ports(),
	}
	s.Zone = a.cfg.Zones().Of(s.Ordinal)
	s.StopRequested = a.cfg.StopRequested()
	s.Ranges = a.cfg.Ranges()
	disk := a.storage()
	s.Usage = &topology.BrokerUsage{StoredBytes: disk.Bytes, DiskBytes: disk.Total, FreeBytes: disk.Free}
	s.Usage.ProducedRecords, s.Usage.ProducedBytes = a.cfg.Produced()
	if disk.Full {
		s.Troubles = append(s.Troubles, topology.Trouble{
			What:  "its disk is full: writes to the ranges that it leads get 507, and it has stopped replicating",
			Do:    "Free space: enlarge the disk, lower retention or delete a topic. The broker resumes by itself.",
			Fails: topology.WorkWrites,
		})
	}
	s.Repair = new(a.cfg.Repair.RepairStatus())
	if s.Repair.Waits == topology.RepairWaitsForSpace && !disk.Full {
		s.Troubles = append(s.Troubles, spaceTrouble(s.Repair, disk))
	}
	s.Troubles = append(s.Troubles, a.cfg.Troubles()...)
	if a.cfg.Stalling != nil {
		s.Stalling = a.cfg.Stalling()
	}
	if a.cfg.Impairments != nil {
		s.ImpairedPeers = maps.Clone(a.cfg.Impairments())
	}
	if own, ok := s.ImpairedPeers[s.Ordinal]; ok {
		s.Impaired = &own
		delete(s.ImpairedPeers, s.Ordinal)
	}
	return s
}

// Readiness implements core.ClusterAdmin.
func (a *Admin) Readiness(ctx context.Context, _ core.Caller, caughtUp bool) []string {
	reasons := a.reasons()
	if caughtUp && len(reasons) == 0 {
		if err := a.cfg.CaughtUp(ctx); err != nil {
			reasons = append(reasons, "catch-up: "+err.Error())
		}
	}
	return reasons
}

// reasons returns "name: error" for each failing check, never nil.
func (a *Admin) reasons() []string {
	reasons := []string{}
	for _, c := range a.cfg.Checks {
		if err := c.Ready(); err != nil {
			reasons = append(reasons, c.Name+": "+err.Error())
		}
	}
	return reasons
}

func (a *Admin) storage() core.StorageInfo {
	usage := a.cfg.Logs.LastDiskUsage()
	return core.StorageInfo{
		Dir: a.cfg.Broker.Dir, Flush: a.cfg.Broker.Flush, Bytes: a.cfg.StoredBytes(),
		Total: usage.Total, Free: usage.Free, Reserve: usage.Kept, Full: usage.Full,
	}
}
