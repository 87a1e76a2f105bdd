//go:build integration

package twins

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data"
)

// The changes to the settings that can delete data. Only an explicit value that all brokers agree on
// may shorten one of them.

const (
	omitSettings    = "omit the retention settings"
	shortenSettings = "shorten the retention settings of one broker"
	shorterTarget   = "a restore's target with a shorter retention-age"
)

const longAge = "--retention-age=365d"

// longRetention differs from the defaults, and deletes nothing within a program.
var longRetention = []string{longAge, "--retention-bytes=2GiB", "--group-retention=30d", "--transactional-id-retention=30d"}

// shortRetention would delete everything at once.
var shortRetention = []string{"--retention-age=1s", "--retention-bytes=1", "--group-retention=1s", "--transactional-id-retention=1s"}

// omission joins the changes of the programs whose brokers start with longRetention.
var omission = action{omitSettings, 1, omitRetention}

// omitRetention restarts a broker. Later restarts, new disks and added brokers lack the settings too.
func omitRetention(g *generator) step {
	return changesBrokers(func(w *twin, i int) {
		w.cluster.SetFlags(w.flagsWithout(longRetention...)...)
		w.restart(i)
	}, g.broker(), omitSettings+" from now on, and restart a broker")
}

// shortenRetention lets one broker disagree until the next change to the brokers, or the next quiet point.
func shortenRetention(g *generator) step {
	return changesBrokers(func(w *twin, i int) {
		if w.cluster.Size() == 1 {
			return
		}
		w.restart(i, shortRetention...)
		w.dissenter = w.cluster.Broker(i)
		awaitRetention()
	}, g.broker(), shortenSettings)
}

// endDisagreement restarts the broker that has shortRetention, if there is one.
func (w *twin) endDisagreement() {
	if w.dissenter == nil {
		return
	}
	w.restart(w.dissenter.Ordinal())
	w.reconnect()
	w.dissenter = nil
}

// targetRetention is how a restore's target or a standby differs from the cluster that it replaces.
type targetRetention string

const (
	sameAge    targetRetention = "the same settings"
	missingAge targetRetention = "no retention-age"
	shorterAge targetRetention = "a retention-age of 1s"
)

func (w *twin) targetFlags(retention targetRetention) []string {
	switch retention {
	case missingAge:
		return w.flagsWithout(longAge)
	case shorterAge:
		return append(w.flagsWithout(longAge), shortRetention[0])
	}
	return w.flags(w.t)
}

// repeatSettings follows a restore into a target with another retention, which new topics would get.
var repeatSettings = action{restartAll, 1, func(*generator) step {
	return changesBrokers(func(w *twin, _ int) {
		w.cluster.SetFlags(w.flags(w.t)...)
		w.restartAll()
	}, 0, "start all brokers with the retention settings")
}}

func (w *twin) flagsWithout(omitted ...string) []string {
	return slices.DeleteFunc(w.flags(w.t), func(flag string) bool { return slices.Contains(omitted, flag) })
}

// awaitRetention gives retention the time to delete what it wrongly takes for expired.
func awaitRetention() { time.Sleep(retentionPasses * data.RetainInterval) }
