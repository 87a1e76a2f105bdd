package diskpressure

import (
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestObjections(t *testing.T) {
	const unit = 1 << 30 // the disk has 1,000 of them
	type topic struct {
		bytes, overdue int64
		want           cause
	}
	cases := []struct {
		name      string
		available int64
		topics    []topic
	}{
		{"retention may use nine tenths", 80, []topic{{900, 0, ""}}},
		{"the largest stops first", 79, []topic{{700, 0, causeSize}, {190, 0, ""}, {11, 0, ""}}},
		{"its like stop with it", 79, []topic{{500, 0, causeSize}, {400, 0, causeSize}}},
		{"middling topics stop later", 39, []topic{{700, 0, causeSize}, {190, 0, causeSize}, {51, 0, ""}}},
		{"small topics never stop", 1, []topic{{820, 0, causeSize}, {159, 150, ""}}},
		{"other files fill the disk", 4, []topic{{3, 3, ""}, {1, 0, ""}}},
		{"jobs may keep half beyond the retention", 400, []topic{{580, 490, ""}}},
		{"jobs keep more than that", 400, []topic{{510, 500, causeJobs}, {70, 0, ""}}},
		{"jobs of several topics add up", 200, []topic{{300, 280, causeJobs}, {250, 220, causeJobs}, {230, 1, ""}}},
		{"a few jobs are not the cause", 79, []topic{{900, 1, causeSize}}},
		{"many jobs are", 79, []topic{{900, 300, causeJobs}}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			d := disk{total: 1000 * unit, available: c.available * unit}
			var topics []footprint
			for i, topic := range c.topics {
				d.stored += topic.bytes * unit
				topics = append(topics, footprint{topic: uuid.UUID{byte(i)}, bytes: topic.bytes * unit, overdue: topic.overdue * unit})
			}
			got := objections(d, topics)
			for i, topic := range c.topics {
				if why := got[topics[i].topic]; why != topic.want {
					t.Errorf("topic %d: got objection %q, want %q", i, why, topic.want)
				}
			}
		})
	}
}

func TestSharedDiskWithAmpleSpaceIsNotShort(t *testing.T) {
	d := disk{total: 1 << 40, available: 20 << 30, stored: 1 << 30}
	if d.isFilling() || d.isShort() {
		t.Errorf("%+v counts as filling or short", d)
	}
}

func TestDiskIsNeeded(t *testing.T) {
	type brokers = []topology.Ordinal
	five := []brokers{{0, 1, 2}, {1, 2, 3}, {2, 3, 4}, {3, 4, 0}, {4, 0, 1}}
	cases := []struct {
		name    string
		ranges  []brokers
		healthy brokers
		want    bool
	}{
		{"a single broker", []brokers{{0}}, nil, true},
		{"one of two", []brokers{{0, 1}}, brokers{1}, true},
		{"one of three", five[:1], brokers{1, 2}, false},
		{"two of three", five[:1], brokers{2}, true},
		{"one of five", five, brokers{1, 2, 3, 4}, false},
		{"two of five that share one range", five, brokers{1, 3, 4}, true},
		{"no shared range", slices.Concat(five[:1], []brokers{{3, 4, 5}}), brokers{1, 2}, false},
	}
	for _, c := range cases {
		if got := isNeeded(0, c.ranges, c.healthy); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
