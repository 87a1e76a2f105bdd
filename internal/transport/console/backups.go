package console

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Backups reports the state of the cluster's object store.
type Backups interface {
	Cuts() Cuts
	// Archive describes the partitions that a broker leads.
	Archive(ctx context.Context, broker topology.Ordinal) (Archive, error)
}

// Cuts is the state of the continuous backup.
type Cuts struct {
	Interval, Retention time.Duration // Interval is 0 if no cuts are taken
	Newest, Consistent  time.Time     // zero if unknown
	Age                 time.Duration // of Consistent
	Damaged             int           // partitions of the newest cut that cannot be restored
	Damage              string        // describes one of them
	Store               error         // why this broker does not accept the store, or nil
	Error               string        // of the latest attempt
}

// Archive is the state of the archive for some partitions.
type Archive struct {
	ArchivedBytes, PendingBytes int64
	Lag                         time.Duration // of the most overdue upload
	Diverged                    int           // partitions
}

// A cut or an upload is late after lateIntervals, or lateAfter if that is longer.
const (
	lateIntervals = 3
	lateAfter     = time.Minute
)

type backupsView struct {
	Cuts
	HasStore bool
	Health   badge
	Brokers  []archiveRow
	Total    archiveRow
	Partial  bool // some broker is missing from Total
}

func (v *backupsView) Schedule() string {
	if v.Interval == 0 {
		return "backup-interval is 0"
	}
	return "every " + units.FormatDuration(v.Interval) + ", kept for " + units.FormatDuration(v.Retention)
}

type archiveRow struct {
	Archive
	Ordinal     topology.Ordinal
	StoredBytes int64
	Known       bool
}

func (r archiveRow) IsLate() bool { return r.Lag > lateAfter }

func showBackups(r *request) (any, error) {
	info, err := r.Broker.Metadata.DescribeCluster(r.ctx, r.Caller) // also checks the permission
	if err != nil {
		return nil, err
	}
	if r.Backups == nil {
		return &backupsView{}, nil
	}
	return loadBackups(r, info), nil
}

func loadBackups(r *request, info core.ClusterInfo) *backupsView {
	v := &backupsView{HasStore: true, Cuts: r.Backups.Cuts()}
	switch {
	case v.Interval == 0:
		v.Health = badge{"Off", "warn"}
	case v.Damaged > 0:
		v.Health = badge{"Damaged", "bad"}
	case v.Consistent.IsZero():
		v.Health = badge{"No cut known", "bad"}
	case v.Age > max(lateIntervals*v.Interval, lateAfter):
		v.Health = badge{"Overdue", "bad"}
	case v.Error != "" || v.Store != nil:
		v.Health = badge{"Failing", "warn"}
	default:
		v.Health = badge{"Current", "ok"}
	}
	for _, b := range info.Brokers {
		row := archiveRow{Ordinal: b.Ordinal}
		if b.Usage != nil { // it has just responded
			archive, err := r.Backups.Archive(r.ctx, b.Ordinal)
			row.Archive, row.StoredBytes, row.Known = archive, b.Usage.StoredBytes, err == nil
		}
		v.Brokers, v.Partial = append(v.Brokers, row), v.Partial || !row.Known
		v.Total.StoredBytes += row.StoredBytes
		v.Total.ArchivedBytes += row.ArchivedBytes
		v.Total.PendingBytes += row.PendingBytes
		v.Total.Lag = max(v.Total.Lag, row.Lag)
	}
	return v
}
