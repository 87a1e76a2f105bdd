package lag

import (
	"testing"
	"time"
)

func TestExpiredTopicReturnsOnlyWithANewCommit(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	s, err := NewState(Config{Cluster: "c", ExpireTopic: 40 * time.Second, Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	poll := func(lastOfOld time.Time) (topics int) {
		now = now.Add(10 * time.Second)
		s.Observe(Commits{Commits: []Commit{
			{Group: "g", Topic: "new", Time: now, Order: now.UnixMilli()},
			{Group: "g", Topic: "old", Time: lastOfOld, Order: lastOfOld.UnixMilli()},
		}}, RoundEnd{})
		return len(s.groups["g"].topics)
	}
	moved := now
	for range 20 {
		topics := poll(moved)
		if topics != 1 && now.Sub(moved) > 2*tidyInterval {
			t.Fatalf("the group has %d topics after %v", topics, now.Sub(moved))
		}
	}
	topics := poll(now)
	if topics != 2 {
		t.Errorf("the group has %d topics after a new commit", topics)
	}
}
