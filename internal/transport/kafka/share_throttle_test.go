package kafka

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// throttledLeases serves a client that has exceeded its fetch quota.
type throttledLeases struct{ settledAt []time.Time }

func (*throttledLeases) Lease(context.Context, core.Caller, *core.LeaseRequest) (func(), error) {
	return nil, &core.Throttled{RetryAfter: time.Minute}
}

func (l *throttledLeases) SettleOffsets(context.Context, core.Caller, string, core.LeaseHolder, []core.PartitionSettlement) {
	l.settledAt = append(l.settledAt, time.Now())
}

func TestThrottledShareFetchAcknowledgesBeforeItsPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accept = 1
		a, _ := newShareAPI()
		conn := new(session)
		err := fetchShare(a, conn, 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		leases := new(throttledLeases)
		a.cfg.Core.QueueLeases = leases
		partition := kmsg.ShareFetchRequestTopicPartition{
			AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{accept}}},
		}

		began := time.Now()
		a.fetch(t.Context(), &call{session: conn}, &kmsg.ShareFetchRequest{
			GroupID: new("g"), MemberID: new("m"), ShareSessionEpoch: 1, MaxRecords: 1, MaxWaitMillis: 5000,
			Topics: []kmsg.ShareFetchRequestTopic{{Partitions: []kmsg.ShareFetchRequestTopicPartition{partition}}},
		})
		if pause := time.Since(began); pause != 5*time.Second {
			t.Errorf("the fetch paused for %v, want 5s", pause)
		}
		if len(leases.settledAt) != 1 || !leases.settledAt[0].Equal(began) {
			t.Errorf("acknowledged at %v, want once at %v", leases.settledAt, began)
		}
	})
}
