package replication

import (
	"errors"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

type allTopicsDeleted struct{ Topics }

func (allTopicsDeleted) Known(uuid.UUID) TopicState { return TopicDeleted }

// untruncatable has one record in every log.
type untruncatable struct{ Storage }

func (untruncatable) Info(topology.LogID) data.LogInfo { return data.LogInfo{End: 1, Version: 1} }

func (untruncatable) Gaps(topology.LogID, topology.Offset) []data.OffsetRange { return nil }

func (untruncatable) Truncate(topology.LogID, topology.Offset) error {
	return errors.New("the log was truncated")
}

func TestT3DeletedTopicIsNotTruncated(t *testing.T) {
	logs := localLogs{cfg: &Config{Store: untruncatable{}, Topics: allTopicsDeleted{}}}
	err := logs.truncateLog(topology.LogID{}, 1, 0)
	if err != nil {
		t.Error(err)
	}
}
