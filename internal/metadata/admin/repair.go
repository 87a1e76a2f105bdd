package admin

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Repair is this broker's copying of missing records (P6). Its methods do not block.
type Repair interface {
	RepairStatus() topology.RepairStatus
	SetRepairRate(bytesPerSecond int64)
}

// SetRepairRate implements core.ClusterAdmin.
func (a *Admin) SetRepairRate(ctx context.Context, _ core.Caller, bytesPerSecond int64) (topology.RepairRateChange, error) {
	change := topology.RepairRateChange{Confirmed: []topology.Ordinal{}, Unconfirmed: []topology.Ordinal{}}
	inRange := topology.MinRepairRate <= bytesPerSecond && bytesPerSecond <= topology.MaxRepairRate
	if bytesPerSecond != 0 && !inRange {
		return change, fmt.Errorf("%w bytesPerSecond: %d; must be from %d to %d, or 0 to restore the settings",
			topology.ErrInvalid, bytesPerSecond, topology.MinRepairRate, int64(topology.MaxRepairRate))
	}
	brokers := topology.Brokers(a.cfg.Members.Cluster().Size())
	for _, result := range a.repairRateCall.AtEach(ctx, brokers, bytesPerSecond) {
		if result.Err == nil {
			change.Confirmed = append(change.Confirmed, result.Broker)
		} else {
			change.Unconfirmed = append(change.Unconfirmed, result.Broker)
		}
	}
	return change, nil
}

func (a *Admin) handleRepairRate(_ context.Context, bytesPerSecond int64) (call.None, error) {
	a.cfg.Repair.SetRepairRate(bytesPerSecond)
	a.log.Info().Int64("rate", a.cfg.Repair.RepairStatus().RateLimit).Msg("repair rate changed")
	return call.None{}, nil
}

// spaceTrouble describes a repair that waits for disk space.
func spaceTrouble(repair *topology.RepairStatus, disk core.StorageInfo) topology.Trouble {
	what := "repair is paused to leave disk space for producers"
	isMeasured := repair.MissingBytes > 0
	short := topology.SpaceToFree(disk.Total, disk.Bytes, repair.AvailableBytes, repair.MissingBytes)
	if isMeasured && short > 0 {
		what += fmt.Sprintf(": it needs %s more to copy the remaining %s", units.RoundSize(short), units.RoundSize(repair.MissingBytes))
	}
	return topology.Trouble{
		What: what,
		Do:   "Enlarge the disk, lower retention, delete a topic, or list removed brokers again. Repair resumes by itself.",
	}
}
