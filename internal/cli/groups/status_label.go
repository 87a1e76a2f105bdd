package groups

import (
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/lag"
)

var unknownLabel = lag.Status(lag.Unknown).Label()

// groupLabel returns the name of a group's or queue's status, as the console shows it.
func groupLabel(g apiclient.GroupLag, isPaused bool) string {
	if isPaused {
		return lag.PausedLabel
	}
	worst := parseStatus(g.Status)
	for _, p := range g.Partitions {
		if status := parseStatus(p.Status); status > lag.OK {
			worst = max(worst, status)
		}
	}
	return worst.Label()
}

func partitionLabel(p apiclient.PartitionLag, isPaused bool) string {
	if isPaused {
		return lag.PausedLabel
	}
	return parseStatus(p.Status).Label()
}

func parseStatus(name string) lag.Status {
	status := lag.Status(lag.Unknown)
	_ = status.UnmarshalText([]byte(name)) // one of a later release stays unknown
	return status
}
