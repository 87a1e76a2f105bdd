package retention

import (
	"maps"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// releaseLife is how long a Release counts. The archiver and the cleaner act on it in their next pass. It
// must lapse, because a queue may keep the same records until long after the shortage has ended.
const releaseLife = 15 * time.Second

// A Release asks the leader of a log to stop keeping expired data for groups.
type Release struct {
	Log        topology.LogID  `json:"log"`
	Below      topology.Offset `json:"below,omitempty"` // the records below this offset
	Tombstones bool            `json:"tombstones,omitempty"`
}

// releases holds the recent releases of the logs that this broker leads. The zero value is empty.
type releases struct {
	mu    sync.Mutex
	byLog map[topology.LogID]timedRelease
}

type timedRelease struct {
	Release
	until time.Time
}

// add merges list with the releases that other brokers have asked for.
func (rs *releases) add(list []Release) {
	now := time.Now()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byLog == nil {
		rs.byLog = map[topology.LogID]timedRelease{}
	}
	maps.DeleteFunc(rs.byLog, func(_ topology.LogID, r timedRelease) bool { return now.After(r.until) })
	for _, r := range list {
		earlier := rs.byLog[r.Log]
		r.Below = max(r.Below, earlier.Below)
		r.Tombstones = r.Tombstones || earlier.Tombstones
		rs.byLog[r.Log] = timedRelease{r, now.Add(releaseLife)}
	}
}

func (rs *releases) of(log topology.LogID) Release {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r, ok := rs.byLog[log]
	if !ok || time.Now().After(r.until) {
		return Release{}
	}
	return r.Release
}
