package diskpressure

import (
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The status of a disk names so many of its largest topics, and of those that it stops.
const (
	namedTopics        = 3
	namedStoppedTopics = 10
)

// Troubles describes this broker's disk if that is strained. Every cure that it suggests works on a full disk.
func (m *Monitor) Troubles() []topology.Trouble {
	v := m.verdict.Load()
	if !v.reports[m.cfg.Self].Strained {
		return nil
	}
	return []topology.Trouble{m.diskTrouble(v)}
}

func (m *Monitor) diskTrouble(v *verdict) topology.Trouble {
	what := "expired records that unfinished jobs keep take over half of its disk space"
	if v.disk.isFull || v.disk.isShort() {
		what = fmt.Sprintf("its disk space is short: %s of %s is available, and records take %s",
			units.RoundSize(v.disk.available), units.RoundSize(v.disk.total), units.RoundSize(v.disk.stored))
	}
	if len(v.topics) == 0 {
		return topology.Trouble{What: what, Do: enlargeCure}
	}

	var largest []string
	for _, f := range v.topics[:min(namedTopics, len(v.topics))] {
		t, _ := m.cfg.Topics.ByID(f.topic)
		largest = append(largest, fmt.Sprintf("%s (%s, %s)", t.Name, units.RoundSize(f.bytes), m.describeKeeper(v, f)))
	}
	trouble := topology.Trouble{What: what + ". Its largest topics are " + strings.Join(largest, ", "), Do: m.cure(v)}
	if stopped := m.stoppedTopics(v); len(stopped) > 0 {
		trouble.What += ". Producers of " + strings.Join(stopped, ", ") + " get 507, and any dead letters that go there wait"
		trouble.Fails = topology.WorkTopics
	}
	return trouble
}

// stoppedTopics names the topics that this disk objects to, largest first.
func (m *Monitor) stoppedTopics(v *verdict) (names []string) {
	for _, f := range v.topics {
		if v.reports[m.cfg.Self].Objections[f.topic] != "" {
			t, _ := m.cfg.Topics.ByID(f.topic)
			names = append(names, t.Name)
		}
	}
	if unnamed := len(names) - namedStoppedTopics; unnamed > 0 {
		return append(names[:namedStoppedTopics], fmt.Sprintf("and %d more", unnamed))
	}
	return names
}

// describeKeeper says why a topic's records are still there.
func (m *Monitor) describeKeeper(v *verdict, f footprint) string {
	if f.isKeptByJobs() {
		keeper := "retainUnsettled keeps"
		if queue := largestKeeper(v.overdue, f.topic); queue != "" {
			keeper = fmt.Sprintf("unfinished jobs of queue %q keep", queue)
		}
		return fmt.Sprintf("of which %s %s beyond the retention", keeper, units.RoundSize(f.overdue))
	}
	policy, _ := m.cfg.Topics.Policy(f.topic)
	var limits []string
	if age := max(policy.RetentionAge, policy.Grace.Limit); age > 0 {
		limits = append(limits, units.FormatDays(age))
	}
	if policy.RetentionBytes > 0 {
		limits = append(limits, units.RoundSize(policy.RetentionBytes)+" per partition")
	}
	if len(limits) == 0 {
		return "no retention limit"
	}
	return "retention " + strings.Join(limits, " or ")
}

// largestKeeper returns the queue that keeps the most expired records of a topic.
func largestKeeper(list []overdue, topic uuid.UUID) string {
	var largest overdue
	for _, o := range list {
		if o.Topic == topic && o.Bytes > largest.Bytes {
			largest = o
		}
	}
	return largest.Queue
}

const enlargeCure = "Enlarge the disk, or remove other files from it."

// cure addresses the largest topic, unless that is too small to matter.
func (m *Monitor) cure(v *verdict) string {
	largest := v.topics[0]
	t, _ := m.cfg.Topics.ByID(largest.topic)
	switch {
	case largest.bytes <= v.disk.negligibleBytes():
		return enlargeCure
	case largest.isKeptByJobs():
		return fmt.Sprintf("Finish or cancel the jobs that 'broker topics retention %[1]s' names, delete their queue if nobody uses it, "+
			"or enlarge the disk. 'broker topics config %[1]s --retain-unsettled=false' lets them expire.", t.Name)
	case t.Config.Compacts() && !t.Config.Deletes():
		return fmt.Sprintf("Enlarge the disk, or delete a topic. 'broker topics config %s --cleanup-policy compact,delete --retention AGE' "+
			"also frees space, but deletes every key that was not written within that age.", t.Name)
	case !t.Config.Deletes():
		return fmt.Sprintf("Delete the oldest records with 'broker topics config %s --cleanup-policy delete --retention AGE', "+
			"delete a topic, or enlarge the disk.", t.Name)
	}
	return fmt.Sprintf("Delete the oldest records with 'broker topics config %s --retention AGE', delete a topic, or enlarge the disk. "+
		"Retention also deletes open dead letters, and waits for unfinished jobs.", t.Name)
}
