package replication

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// speedSamples is the number of seconds over which the speed of repair is averaged.
const speedSamples = 10

// minUsableSpace is the space below which repair does not begin a read.
const minUsableSpace = 64 << 10

func availableSpace(disk data.DiskUsage) int64 {
	if disk.Full {
		return 0
	}
	return max(0, disk.Free-disk.Kept)
}

// usableSpace returns how many more bytes of user logs repair may store. A copy that fits may use all
// available space. Any other will wait for an operator, so it leaves producers twice the headroom
// before the disk is short.
func (r *repairer) usableSpace(disk data.DiskUsage) int64 {
	usable := availableSpace(disk)
	if topology.RepairShortfall(disk.Total, usable, r.lastScan().weight) > 0 {
		usable -= topology.SpaceThreshold(topology.ShortSpacePercent, disk.Total, disk.Total-disk.Free)
		usable -= 2 * topology.RepairHeadroom(disk.Total, disk.Total)
	}
	if usable < minUsableSpace {
		return 0
	}
	return usable
}

// RepairStatus returns the progress of repair. It does not wait for the disk.
func (r *Runner) RepairStatus() topology.RepairStatus {
	replicated := slices.DeleteFunc(r.Status(), func(s RangeStatus) bool { return s.Role == "none" })
	unchecked := slices.ContainsFunc(replicated, func(s RangeStatus) bool { return s.Missing < 0 })

	s := r.repair.status()
	if unchecked || len(replicated) == 0 { // a starting broker has opened no generation yet
		s.Incomplete = true
		s.MissingBytes = -1
		s.SecondsLeft = -1
	}
	// The pacer counts fetched bytes, which are no progress unless they are stored.
	unwritable := r.watched.failing() != nil
	if unwritable && s.MissingRecords > 0 && s.Waits != topology.RepairWaitsForSpace {
		s.Waits = topology.RepairWaitsForDisk
		s.BytesPerSecond = 0
		s.SecondsLeft = -1
	}
	return s
}

func (r *repairer) status() topology.RepairStatus {
	scan := r.lastScan()
	disk := r.cfg.Store.LastDiskUsage()
	s := topology.RepairStatus{
		MissingRecords: scan.missing, MissingBytes: scan.weight, AvailableBytes: availableSpace(disk),
		RateLimit: r.rate(), Overridden: r.override.Load() > 0, LostOffsets: scan.lost,
	}
	if scan.missing == 0 {
		return s
	}
	if scan.unmeasured || scan.weight == 0 { // internal logs are not measured
		s.MissingBytes = -1
	}
	s.CopiedBytes = r.copied.Load()
	s.SecondsLeft = -1
	switch {
	case scan.weight > 0 && r.usableSpace(disk) == 0:
		s.Waits = topology.RepairWaitsForSpace
	case r.noSource.Load():
		s.Waits = topology.RepairWaitsForSource
	default:
		s.BytesPerSecond = min(max(r.speed.Load(), 0), s.RateLimit)
	}
	if s.BytesPerSecond > 0 && s.MissingBytes > 0 {
		s.SecondsLeft = (s.MissingBytes + s.BytesPerSecond - 1) / s.BytesPerSecond
	}
	return s
}

// trackSpeed updates the write rate every second, and the missing records and speed of a running copy.
func (r *repairer) trackSpeed(ctx context.Context) {
	type sample struct {
		at    time.Time
		bytes int64
		limit int64
	}
	samples := []sample{{at: time.Now()}}
	for wait.Sleep(ctx, time.Second) {
		previous := samples[len(samples)-1]
		r.writes.sample(time.Since(previous.at))
		latest := sample{time.Now(), r.pacer.paid(), r.rate()}
		if r.lastScan().missing == 0 {
			samples = append(samples[:0], latest)
			r.speed.Store(0)
			r.copied.Store(0)
			continue
		}
		// The default limit drifts with the write rate, which does not outdate the samples.
		if change := latest.limit - previous.limit; max(change, -change) > previous.limit/8 {
			samples = append(samples[:0], previous)
		}
		oldest := samples[0]
		r.speed.Store(int64(float64(latest.bytes-oldest.bytes) / latest.at.Sub(oldest.at).Seconds()))
		samples = append(samples, latest)
		samples = samples[max(0, len(samples)-speedSamples):]
		r.scan()
	}
}

// watchProgress warns while records are missing and repair fetches none of them (P6).
func (r *repairer) watchProgress(ctx context.Context) {
	var before int64
	for wait.Sleep(ctx, warnEvery) {
		s := r.status()
		if before > 0 && s.MissingRecords >= before {
			r.log.Warn().Int64("missing", s.MissingRecords).Str("waits", s.Waits).Msg("replica cannot catch up: repair is making no progress")
		}
		before = s.MissingRecords
	}
}
