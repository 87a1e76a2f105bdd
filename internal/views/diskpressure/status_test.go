package diskpressure

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// numberedTopics names each topic after the first byte of its id.
type numberedTopics struct{}

func (numberedTopics) ByID(id uuid.UUID) (topology.Topic, bool) {
	return topology.Topic{ID: id, Name: fmt.Sprint("t", id[0])}, true
}

func (numberedTopics) Policy(uuid.UUID) (data.Policy, bool) { return data.Policy{}, true }

func TestStatusNamesTheStoppedTopics(t *testing.T) {
	const topics = 15
	m := &Monitor{cfg: Config{Topics: numberedTopics{}}}
	for firstStopped, want := range map[byte]string{
		topics: "",
		13:     "Producers of t13, t14 get 507",
		3:      "Producers of t3, t4, t5, t6, t7, t8, t9, t10, t11, t12, and 2 more get 507",
	} {
		own := report{Strained: true, Objections: map[uuid.UUID]cause{}}
		v := &verdict{reports: map[topology.Ordinal]report{0: own}}
		for i := range byte(topics) {
			v.topics = append(v.topics, footprint{topic: uuid.UUID{i}, bytes: 100})
			if i >= firstStopped {
				own.Objections[uuid.UUID{i}] = causeJobs
			}
		}
		trouble := m.diskTrouble(v)
		fails := trouble.Fails == topology.WorkTopics
		if !strings.Contains(trouble.What, want) || fails != (want != "") {
			t.Errorf("got %+v, want %q", trouble, want)
		}
	}
}
