package lag

import (
	"fmt"
	"time"
)

// A member with a backlog may serve its partitions in turn, so an offset can stand still for minutes
// although nothing is wrong. Such a partition looks like one that is stuck on a record. The member's
// other partitions show the difference. A partition is stuck, and keeps its status, if any of these holds:
//
//   - Its records are reported to fail.
//   - The member advances nowhere, or only through records that are much newer, so it has time to spare.
//   - The member serves the topic's other partitions side by side, and leaves out only this one.
//
// Otherwise it is waiting for its turn. That is OK for Limits.StopAfterMost, and Warn afterwards.

// memberKey identifies a member. Some sources know only its host and client id.
type memberKey struct{ id, host, clientID string }

func memberOf(p *PartitionStatus) memberKey { return memberKey{p.Member, p.Owner, p.ClientID} }

// memberWork describes what a member did during the last window.
type memberWork struct {
	longestWait time.Duration  // of the records on the partitions that advanced
	steady      map[string]int // by topic, the partitions that advanced at most commits
	still       map[string]int // by topic, the partitions with the status Stall or Stop
}

func standsStill(p *PartitionStatus) bool { return p.Status == Stall || p.Status == Stop }

// judgeTurns corrects the status of the partitions that only wait for their turn.
func (s *State) judgeTurns(g *group, list []PartitionStatus, now time.Time) {
	limits := &s.cfg.Limits
	var members map[memberKey]*memberWork
	for i := range list {
		out := &list[i]
		if !standsStill(out) || memberOf(out) == (memberKey{}) {
			continue
		}
		p := g.topics[out.Topic][out.Partition]
		if p.failures.Streak > 0 || p.failures.Blocked {
			continue
		}
		if members == nil {
			members = workOfMembers(list, now.Add(-limits.window()))
		}
		work := members[memberOf(out)]
		// Records also wait for the next commit. A member whose records wait for most of a window
		// has a backlog in any case.
		idle := p.idleTime(now)
		waited := max(idle, limits.window())
		hasBacklog := work.longestWait >= min(waited/4, limits.window()*3/4)
		leftOut := work.still[out.Topic] == 1 && work.steady[out.Topic] > 1
		if !hasBacklog || leftOut {
			continue
		}
		out.Status = OK
		out.Cause = ""
		if idle > limits.StopAfterMost {
			out.Status = Warn
			out.Cause = fmt.Sprintf("offset has not advanced for %s, while the member works through other partitions; lag is %d", idle, out.Lag)
			out.Cause = cause(out)
		}
	}
}

func (p *PartitionStatus) age() time.Duration { return time.Duration(p.Seconds * float64(time.Second)) }

// idleTime returns how long records have waited without a change of the offset. p must have a commit.
func (p *partition) idleTime(now time.Time) time.Duration {
	last := len(p.commits) - 1
	first := last
	for first > 0 && p.commits[first-1].Offset == p.commits[last].Offset {
		first--
	}
	since := p.commits[first].Time
	if first == 0 && p.streaks.SameOffset != 0 {
		since = p.streaks.SameOffset
	}
	return now.Sub(time.UnixMilli(max(since, p.caughtUp, p.waited))).Round(time.Second)
}

// workOfMembers sums up the commits that each member has made since a time.
func workOfMembers(list []PartitionStatus, since time.Time) map[memberKey]*memberWork {
	members := map[memberKey]*memberWork{}
	for i := range list {
		p := &list[i]
		work := members[memberOf(p)]
		if work == nil {
			work = &memberWork{steady: map[string]int{}, still: map[string]int{}}
			members[memberOf(p)] = work
		}
		if standsStill(p) {
			work.still[p.Topic]++
			continue
		}
		advances := 0
		for j := 1; j < len(p.Window); j++ {
			c := p.Window[j]
			if c.Offset > p.Window[j-1].Offset && c.Seen >= since.UnixMilli() {
				advances++
				work.longestWait = max(work.longestWait, p.age(), waitBefore(p.Window[:j+1]))
			}
		}
		if 3*advances > 2*len(p.Window) {
			work.steady[p.Topic]++
		}
	}
	return members
}

// waitBefore returns how long, at least, the first record of the last commit waited for that commit.
func waitBefore(commits []Slot) time.Duration {
	last := len(commits) - 1
	record := commits[last-1].Offset
	for _, c := range commits[:last] {
		if c.Lag != Unknown && c.Offset+c.Lag > record {
			return time.Duration(commits[last].Time-c.Time) * time.Millisecond
		}
	}
	return 0
}
