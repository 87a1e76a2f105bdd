package queues

import (
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// emptyBroker stores no log of its only topic.
type emptyBroker struct {
	Topics
	statelog.Cluster
	statelog.Logs
	topic    topology.Topic
	begin    topology.Offset // of the ledger
	complete bool
}

func (b *emptyBroker) ByID(uuid.UUID) (topology.Topic, bool) { return b.topic, true }
func (b *emptyBroker) Info(topology.LogID) data.LogInfo      { return data.LogInfo{} }

func (b *emptyBroker) Begin(topology.LogID, token.Token) (topology.Offset, bool) {
	return b.begin, b.complete
}

// Lead fails, so that no ledger opens.
func (b *emptyBroker) Lead(token.Token) (topology.Version, error) { return 0, topology.ErrUnavailable }

func TestRetentionDoesNotTakeAnAbsentLedgerForNone(t *testing.T) {
	for name, tc := range map[string]struct {
		broker emptyBroker
		want   topology.Offset
	}{
		"there is no ledger":       {emptyBroker{complete: true}, 9},
		"the ledger is not copied": {emptyBroker{begin: 4}, 0},
		"the generation has ended": {emptyBroker{}, 0},
	} {
		b := &tc.broker
		b.topic = topology.Topic{ID: uuid.New(), Partitions: 1}
		cfg := Config{Topics: b, IsFull: func(token.Token) bool { return false }}
		cfg.Cluster, cfg.Logs = b, b
		leader := &Leader{peers: &peers{cfg: cfg}}
		if got := leader.BeforeRetain(b.topic.Log(0), 9); got != tc.want {
			t.Errorf("%s: retention may go to %d, want %d", name, got, tc.want)
		}
	}
}
