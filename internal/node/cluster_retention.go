package node

import (
	"path/filepath"
	"time"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/metadata/clusterretention"
)

func (n *cluster) makeClusterRetention() (err error) {
	n.clusterRetention, err = clusterretention.New(clusterretention.Config{
		Self: n.members.Self(), Settings: n.cfg.Limits(), Explicit: n.cfg.ExplicitRetention,
		Path: filepath.Join(n.cfg.DataDir, "retention.json"), Cluster: retentionPeers{n}, Calls: n.calls,
		Logger: n.component("retention"),
		Since:  n.db.Identity().Since, Rebuilt: n.store.Report().CheckpointsLost, HasBackups: n.objects != nil && n.cfg.BackupInterval > 0,
	})
	return err
}

// settingsInEffect returns this broker's settings with the cluster's retention (T11), for display.
func (n *cluster) settingsInEffect() conf.Settings {
	limits, _ := n.clusterRetention.Limits()
	return n.cfg.WithLimits(limits)
}

// backupRetention covers four cuts, even if the value in effect was set for a shorter interval.
func (n *cluster) backupRetention() (_ time.Duration, confirmed bool) {
	limits, confirmed := n.clusterRetention.Limits()
	return max(limits[conf.BackupRetention].Duration(), 4*n.cfg.BackupInterval), confirmed
}

func (n *cluster) keepBackups(ms int64) error {
	return n.clusterRetention.Raise(conf.BackupRetention, conf.Limit(ms))
}

// retentionPeers implements clusterretention.Cluster.
type retentionPeers struct{ *cluster }

func (p retentionPeers) Size() int { return p.members.Size() }
