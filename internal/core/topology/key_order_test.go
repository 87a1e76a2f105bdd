package topology

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

var allPartitioners = []Partitioner{PartitionerRing, PartitionerMurmur2, PartitionerCRC32, PartitionerFNV1a}

// grownTopic returns a topic that had each of the counts, and in which every partition ended at offset
// 100 at the first growth, at 200 at the second, and so on.
func grownTopic(partitioner Partitioner, counts ...int) Topic {
	t := Topic{Partitions: counts[len(counts)-1], Config: TopicConfig{Partitioner: &partitioner}, KeyOrder: &KeyOrder{}}
	for i, from := range counts[:len(counts)-1] {
		ends := slices.Repeat([]Offset{Offset(100 * (i + 1))}, from)
		t.KeyOrder.Boundaries = append(t.KeyOrder.Boundaries, Boundary{From: from, To: counts[i+1], Ends: ends})
	}
	return t
}

func TestT7WaitsCoverEveryEarlierPartitionOfAKey(t *testing.T) {
	for _, partitioner := range allPartitioners {
		for _, counts := range [][]int{{1, 2}, {3, 12}, {3, 7, 8, 24}, {12, 33, 36}, {5, 100}} {
			topic := grownTopic(partitioner, counts...)
			waits := make([][]KeyWait, topic.Partitions)
			for p := range waits {
				waits[p] = topic.KeyWaits(Partition(p))
			}
			for k := range 500 {
				key := fmt.Append(nil, "key-", k)
				for i, growth := range topic.Boundaries() {
					now := new(topic.WithPartitions(growth.To)).PartitionOfKey(key)
					for _, earlier := range topic.Boundaries()[:i+1] {
						before := new(topic.WithPartitions(earlier.From)).PartitionOfKey(key)
						if before != now && !waitsFor(waits[now], growth.Start(now), before, earlier.Ends[before]) {
							t.Fatalf("%s, %v: with %d partitions, %s is in %d, which does not wait for %d: %v", partitioner, counts, growth.To, key, now, before, waits[now])
						}
					}
				}
			}
		}
	}
}

func waitsFor(waits []KeyWait, at Offset, source Partition, end Offset) bool {
	covers := func(e PartitionEnd) bool { return e.Partition == source && e.End >= end }
	return slices.ContainsFunc(waits, func(w KeyWait) bool { return w.From <= at && slices.ContainsFunc(w.For, covers) })
}

func TestT7AMultipleWaitsForOnePartition(t *testing.T) {
	for _, c := range []struct {
		partitioner Partitioner
		partition   Partition
		want        []KeyWait
	}{
		{PartitionerRing, 0, nil},
		{PartitionerRing, 1, []KeyWait{{From: 100, For: []PartitionEnd{{0, 100}}}}},
		{PartitionerRing, 4, []KeyWait{{For: []PartitionEnd{{1, 100}}}}},
		{PartitionerRing, 11, []KeyWait{{For: []PartitionEnd{{2, 100}}}}},
		{PartitionerMurmur2, 1, nil},
		{PartitionerMurmur2, 10, []KeyWait{{For: []PartitionEnd{{1, 100}}}}},
	} {
		topic := grownTopic(c.partitioner, 3, 12)
		if got := topic.KeyWaits(c.partition); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s, partition %d: got %v, want %v", c.partitioner, c.partition, got, c.want)
		}
	}
}

func TestBoundariesUpTo(t *testing.T) {
	topic := grownTopic(PartitionerRing, 2, 3, 4)
	list, lowered := topic.BoundariesUpTo([]Offset{150, 50, 300, 0})
	if !lowered || !slices.Equal(list[0].Ends, []Offset{100, 50}) || !slices.Equal(list[1].Ends, []Offset{150, 50, 200}) {
		t.Errorf("got %v, lowered %t", list, lowered)
	}
	if end := topic.Boundaries()[0].Ends[1]; end != 100 {
		t.Errorf("the topic's own end became %d", end)
	}
}

func TestCheckBoundaries(t *testing.T) {
	topic := grownTopic(PartitionerRing, 2, 3, 4)
	valid := topic.Boundaries()
	if err := CheckBoundaries(valid, 4); err != nil {
		t.Error(err)
	}
	for name, list := range map[string][]Boundary{
		"descending":      {valid[1], valid[0]},
		"too few ends":    {{From: 2, To: 3, Ends: []Offset{1}}},
		"negative end":    {{From: 1, To: 3, Ends: []Offset{-1}}},
		"above the count": {{From: 1, To: 5, Ends: []Offset{1}}},
		"no partitions":   {{To: 2}},
	} {
		if CheckBoundaries(list, 4) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}
