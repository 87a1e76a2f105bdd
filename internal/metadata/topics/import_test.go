package topics_test

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestImportChangesStateByCompareAndSwap(t *testing.T) {
	c := open(t, newDisk(), withOldTopics)
	move := func(from topology.Topic, state topology.ImportState, want error) topology.Topic {
		t.Helper()
		moved, err := c.MoveImport(bg(t), &from, state)
		if !errors.Is(err, want) {
			t.Fatalf("from %+v to %s: %v, want %v", from.Import, state, err, want)
		}
		return moved
	}
	first, err := c.CreateImport(bg(t), "t", 1, topology.TopicConfig{RetentionMS: new(int64(5))}, topology.TopicImport{State: topology.ImportFollowing, Source: "a"})
	if p, _ := c.Policy(first.ID); err != nil || p.RetentionAge != 0 {
		t.Fatalf("a mirror would delete records that its source has: %+v, %v", p, err)
	}
	abandoned := move(first, topology.ImportDraining, nil)
	move(first, topology.ImportDraining, nil) // a repetition
	move(first, topology.ImportFollowing, topology.ErrConflict)
	if _, err := c.UpdateImport(bg(t), &abandoned, topology.TopicPatch{Partitions: 2}); err == nil {
		t.Error("a draining topic has grown")
	}
	second := move(move(abandoned, topology.ImportFollowing, nil), topology.ImportDraining, nil)
	move(abandoned, topology.ImportDone, topology.ErrConflict)
	move(move(second, topology.ImportDone, nil), topology.ImportFollowing, topology.ErrConflict)
	if p, _ := c.Policy(first.ID); p.RetentionAge == 0 {
		t.Error("an open topic has no retention")
	}
}
