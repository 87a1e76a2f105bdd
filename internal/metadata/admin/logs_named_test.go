package admin

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// unlistedTopics and unlistedLogs panic if they are listed. Only partition 0 of the topic "t" has records.
type (
	unlistedTopics struct{ Topics }
	unlistedLogs   struct{ allLogs }
	allLogs        = Logs
)

func (unlistedTopics) Lookup(name string) (topology.Topic, bool) {
	return topology.Topic{ID: uuid.UUID{1}, Name: name, Partitions: 3}, name == "t"
}

func (unlistedLogs) Info(log topology.LogID) (info data.LogInfo) {
	if log.Partition == 0 {
		info.End = 5
	}
	return info
}

func (unlistedLogs) Gaps(topology.LogID, topology.Offset) []data.OffsetRange { return nil }

func TestLogsOfANamedTopicVisitNoOthers(t *testing.T) {
	decidedEnd := func(log topology.LogID, _ topology.Layout) (e topology.LogEnd, _ bool) {
		if log.Partition == 2 { // this broker lacks the log
			e.End = 7
		}
		return e, true
	}
	a := &Admin{cfg: Config{Topics: unlistedTopics{}, Logs: unlistedLogs{}, DecidedEnd: decidedEnd}}
	page, err := a.ListLogs(t.Context(), core.Caller{}, nil, 10, "absent", "t")
	if err != nil || len(page.Logs) != 2 || page.Logs[0].End != 5 || page.Logs[1].Decided.To != 7 {
		t.Errorf("got %+v, %v; want partitions 0 and 2", page, err)
	}
}
