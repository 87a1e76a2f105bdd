//go:build integration

package groupadmin_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// replayScene has a topic "t" with four records in each partition. Two of them precede past.
type replayScene struct {
	*nodetest.Cluster
	t    *testing.T
	api  *nodetest.API
	past time.Time
}

func runReplay(t *testing.T, test func(*replayScene)) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		s := &replayScene{Cluster: c, t: t, api: c.API(t)}
		c.Broker(0).Create("t", partitions)
		fill(c.Broker(0))
		fill(c.Broker(0))
		time.Sleep(time.Second)
		s.past = time.Now()
		time.Sleep(time.Second)
		fill(c.Broker(0))
		fill(c.Broker(0))
		test(s)
	})
}

func (s *replayScene) seek(group, fields string) nodetest.Response {
	s.t.Helper()
	return s.api.Want(http.StatusOK, "POST /v1/groups/"+group+"/seek", `{"topic":"t",`+fields+`}`)
}

func toTime(when time.Time) string { return fmt.Sprintf(`"to":"time","time":"%d"`, when.UnixMilli()) }

func (s *replayScene) wantCommitted(group string, want ...int) {
	s.t.Helper()
	var got []int
	for p := range partitions {
		got = append(got, s.Broker(0).Committed(group, "t", p))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("group %s is at %v, want %v", group, got, want)
	}
}

func TestReplayMovesNoPartitionForward(t *testing.T) {
	runReplay(t, func(s *replayScene) {
		start := []int{0, 1, 2, 3, 4, 0}
		replayed := []int{0, 1, 2, 2, 2, 0}
		var offsets kadm.Offsets
		s.Broker(0).Join("native", "c", "t") // it stores no offset for the last partition
		for p, offset := range start {
			offsets.AddOffset("t", int32(p), int64(offset), -1)
			if offset > 0 {
				s.seek("native", fmt.Sprintf(`"to":"offset","offset":%d,"partition":%d,"force":true`, offset, p))
			}
		}
		if err := kadm.NewClient(s.Kafka()).CommitAllOffsets(s.t.Context(), "kafka", offsets); err != nil {
			s.t.Fatal(err)
		}
		s.api.Want(http.StatusConflict, "POST /v1/groups/native/seek", `{"topic":"t","partition":0,`+toTime(s.past)+`}`)

		for _, group := range []string{"native", "kafka"} {
			for _, option := range []string{`"dryRun":true`, `"clock":"record"`, `"clock":"append"`} {
				r := s.seek(group, toTime(s.past)+`,"force":true,`+option)
				for p, c := range changesOf(s.t, r) {
					isHeld := c.Requested != nil && *c.Requested == 2
					if int(c.To) != replayed[p] || isHeld != (start[p] < 2) {
						s.t.Errorf("%s, %s: partition %d of %s", group, option, p, r.Body)
					}
				}
				if warning := r.Header.Get("Skein-Warning"); !strings.Contains(warning, "behind that time on 3 of 6 partitions") {
					s.t.Errorf("%s, %s: the warning is %q", group, option, warning)
				}
				if strings.Contains(option, "dryRun") {
					s.wantCommitted(group, start...)
				} else {
					s.wantCommitted(group, replayed...)
				}
			}
			s.seek(group, toTime(s.past)+`,"force":true,"partition":5`)
			s.wantCommitted(group, replayed...)
		}
	})
}

func TestSeeksToATimeThatSkip(t *testing.T) {
	runReplay(t, func(s *replayScene) {
		s.seek("new", toTime(s.past))
		s.wantCommitted("new", 2, 2, 2, 2, 2, 2)

		s.seek("g", `"to":"earliest"`)
		s.seek("g", `"to":"latest"`)
		s.seek("g", toTime(s.past))
		s.wantCommitted("g", 2, 2, 2, 2, 2, 2)

		s.seek("g", toTime(time.Now().Add(time.Hour)))
		s.wantCommitted("g", 4, 4, 4, 4, 4, 4)
	})
}

func TestReplayKeepsTheRetriesThatItDoesNotRepeat(t *testing.T) {
	runReplay(t, func(s *replayScene) {
		s.seek("g", `"to":"latest"`)
		for p := range partitions {
			for _, offset := range []int{1, 3} {
				s.api.Want(http.StatusNoContent, "POST /v1/groups/g/redeliver", fmt.Sprintf(`{"topic":"t","partition":%d,"offset":%d}`, p, offset))
			}
		}
		wantRetries := func(want int) {
			s.t.Helper()
			group := nodetest.Decode[topology.GroupDetail](s.t, s.api.Want(http.StatusOK, "GET /v1/groups/g", ""))
			for _, p := range group.Partitions {
				if p.Retries != want {
					s.t.Errorf("partition %d has %d retries, want %d", p.Partition, p.Retries, want)
				}
			}
		}
		s.seek("g", toTime(s.past))
		s.wantCommitted("g", 2, 2, 2, 2, 2, 2)
		wantRetries(1)
		s.seek("g", `"to":"latest"`) // keeps them too, because they were requested
		wantRetries(1)
		s.seek("g", `"to":"earliest"`)
		wantRetries(0)
	})
}
