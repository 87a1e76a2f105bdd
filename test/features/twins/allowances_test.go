//go:build integration

package twins

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// These tests give the rules of differences_test.go some differences that they must not excuse.

func TestOnlyMarkersExcuseAQueuesEnd(t *testing.T) {
	const key = "GET /v1/queues/queue-0 .partitions[orders 1].end"
	plain := facts{key: "4", "fetched [orders 1:2]": "k=1", "end of fetch [orders 1]": "5 <nil>"}
	for end, want := range map[string]bool{"": false, "2": false, "3": true, "5": true, "6": false} {
		c := comparison{plain: plain, changed: facts{key: end}}
		if got := c.differsByMarkers(key); got != want {
			t.Errorf("the ends 4 and %q differ by markers: got %t, want %t", end, got, want)
		}
	}
}

func TestACopyMustKeepSettingsAndOffsets(t *testing.T) {
	const committed = "GET /v1/groups/group-0 .partitions[orders 1].committed"
	history := map[string]bool{useStandby: true, restoreBackup: true, otherBatchSize: true, compactOnce: true}
	for _, c := range []struct {
		key, plain, changed string
		mayDiffer           bool
	}{
		{committed, "3", "4", true},
		{committed, "3", "5", false},
		{committed, "3", "2", false},
		{committed, "3", "", false},
		{committed, "2", "3", false},
		{`metric burrow_kafka_consumer_current_offset[partition="1",topic="orders"]`, "2", "3", false},
		{"GET /v1/topics/orders .effectiveConfig.retentionBytes", "1", "2", false},
		{"GET /v1/topics/orders .effectiveConfig.maxRecordBytes", "1", "2", false},
		{"GET /v1/topics/orders .effectiveConfig.kafka.max.message.bytes", "1", "2", false},
	} {
		plain := facts{c.key: c.plain, "fetched [orders 1:2]": "k=1"}
		changed := facts{c.key: c.changed, "fetched [orders 1:2]": "k=1"}
		if got := (comparison{plain, changed, history, nil, 0}).mismatch() == nil; got != c.mayDiffer {
			t.Errorf("%s may be %q and %q: got %t, want %t", c.key, c.plain, c.changed, got, c.mayDiffer)
		}
	}
}

func TestDeadJobsExcuseOnlyTheirWarning(t *testing.T) {
	const lag = "GET /v1/groups/queue-0/lag "
	verdict := func(status, cause string) facts {
		return facts{
			lag + ".queue.dead": "3", lag + ".status": "ERR",
			lag + ".partitions[orders 1].status": status, lag + ".partitions[orders 1].cause": cause,
		}
	}
	warning := verdict("WARN", "more records fail than succeed: 3 against 0")
	healthy := verdict("OK", "")
	stall := func(failures int) facts {
		return verdict("STALL", fmt.Sprint(failures, " records have failed, and none has succeeded for 1m"))
	}
	for i, c := range []struct {
		after          string
		plain, changed facts
		mayDiffer      bool
	}{
		{restartOne, warning, healthy, true},
		{restartOne, healthy, warning, false},
		{restartOne, warning, verdict("STALL", "no record was acknowledged"), false},
		{restartOne, verdict("WARN", "workers hold 2 records"), healthy, false},
		{threeBrokers, warning, healthy, false},
		{restartOne, stall(7), warning, true},
		{restartOne, stall(8), warning, false},
		{restartOne, stall(9), stall(6), true},
		{restartOne, stall(9), stall(5), false},
		{restartOne, stall(6), stall(7), false},
		{restartOne, stall(6), verdict("STALL", "no record was acknowledged"), false},
		{mixedOutcomes("queue-0"), healthy, warning, true},
		{mixedOutcomes("queue-1"), healthy, warning, false},
	} {
		history := map[string]bool{c.after: true}
		if got := (comparison{c.plain, c.changed, history, nil, 0}).mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestOnlyGapsExcuseAnotherLoss(t *testing.T) {
	const lag = "GET /v1/groups/group-0/lag "
	for _, c := range []struct {
		key, plain, changed string
		mayDiffer           bool
	}{
		{lag + ".partitions[orders 0].lost", "2", "3", true},
		{lag + ".partitions[orders 0].lost", "2", "4", false},
		{lag + ".partitions[orders 1].lost", "2", "3", false},
		{lag + ".partitions[orders 0].cause", "retention deleted 1 record", "retention deleted 2 records", true},
		{lag + ".partitions[orders 0].cause", "retention deleted 1 record", "retention deleted 2 records; stuck", false},
		{"GET /v1/queues/queue-0 .lost", "2", "3", false},
	} {
		twins := comparison{plain: facts{c.key: c.plain}, changed: facts{c.key: c.changed}, gaps: map[string]int{"orders 0": 1}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("%s may be %q and %q: got %t, want %t", c.key, c.plain, c.changed, got, c.mayDiffer)
		}
	}
}

func TestAMissedDeletionExcusesOnlyAHigherLoss(t *testing.T) {
	const lost = "GET /v1/groups/group-0/lag .lost"
	for i, c := range []struct {
		after, plain, changed string
		mayDiffer             bool
	}{
		{missedDeletion("group-0"), "", "4", true},
		{missedDeletion("group-0"), "4", "", false},
		{missedDeletion("group-1"), "", "4", false},
		{failOver, "", "4", false},
	} {
		twins := comparison{plain: facts{lost: c.plain}, changed: facts{lost: c.changed}, history: map[string]bool{c.after: true}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestACopyMayMissOnlyTheLagOfAnAddedPartition(t *testing.T) {
	const group = "GET /v1/groups/" + kafkaGroup + " "
	const partition = group + ".partitions[orders 3]"
	for i, c := range []struct {
		after, committed, protocolType string
		mayDiffer                      bool
	}{
		{restoreBackup, "", "", true},
		{restoreBackup, "1", "", false},
		{restoreBackup, "", "consumer", false},
		{restartAll, "", "", false},
	} {
		withLag := func(lag string) facts {
			return facts{partition + ".lag": lag, partition + ".committed": c.committed, group + ".protocolType": c.protocolType}
		}
		twins := comparison{plain: withLag("2"), changed: withLag("0"), history: map[string]bool{c.after: true, growTopic: true}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestOnlyAGapExcusesAnotherCommittedOffset(t *testing.T) {
	const partition = "GET /v1/groups/group-0 .partitions[orders 1]"
	for i, c := range []struct {
		plain, changed string
		deletedGaps    int
		mayDiffer      bool
	}{
		{"3", "5", 0, true},
		{"5", "3", 0, true},
		{"3", "6", 0, false},
		{"6", "8", 0, false},
		{"3", "", 0, false},
		{"1", "3", 0, false},
		{"1", "3", 1, true},
	} {
		committedAt := func(offset string) facts {
			return facts{partition + ".committed": offset, partition + ".start": "2", partition + ".end": "7", "fetched [orders 1:5]": "k=1"}
		}
		history := map[string]bool{compactOnce: true}
		gaps := map[string]int{"orders 1": c.deletedGaps}
		twins := comparison{committedAt(c.plain), committedAt(c.changed), history, gaps, 0}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestAGapExcusesOnlyItsOwnSize(t *testing.T) {
	const group = "GET /v1/groups/group-0"
	const partition = group + " .partitions[orders 1]"
	for i, c := range []struct {
		key, plain, changed string
		mayDiffer           bool
	}{
		{partition + ".lag", "4", "2", true},
		{partition + ".lag", "4", "1", false},
		{partition + ".lag", "2", "", false},
		{group + " .partitions[orders 2].lag", "4", "2", false},
		{group + "/lag .lag", "504", "502", true},
		{group + "/lag .lag", "504", "0", false},
		{group + "/lag .partitions[orders 1].retention", "0.5", "0.25", true},
		{group + "/lag .partitions[orders 1].retention", "0.5", "0", false},
		{group + "/lag .partitions[orders 1].cause", "at 3 for 16s; lag is 4", "at 5 for 9s; lag is 2", true},
		{group + "/lag .partitions[orders 1].cause", "deleted 500 records", "deleted 1 records", false},
	} {
		plain := facts{partition + ".committed": "3", partition + ".start": "0", partition + ".end": "7", c.key: c.plain}
		changed := facts{partition + ".committed": "5", partition + ".start": "0", partition + ".end": "7", c.key: c.changed}
		twins := comparison{plain: plain, changed: changed, history: map[string]bool{compactOnce: true}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestNoJobLiesBetweenAQueuesStarts(t *testing.T) {
	const queue = "GET /v1/queues/queue-0"
	for i, c := range []struct {
		paused, job, start, committed string
		mayDiffer                     bool
	}{
		{"true", "orders:1:2", "2", "2", true},
		{"true", "orders:1:2", "3", "3", false},
		{"true", "orders:1:2", "2", "500", false},
		{"true", "orders:1:2", "2", "", false},
		{"true", "orders:1:2", "", "", false},
		{"true", "", "500", "500", false},
		{"false", "orders:1:2", "2", "2", false},
	} {
		startingAt := func(start, committed string) facts {
			return facts{
				queue + " .paused":                                         c.paused,
				queue + " .partitions[orders 1].start":                     start,
				queue + "/jobs?limit=1000 .jobs[orders:1:2 orders 1 2].id": c.job,
				"GET /v1/groups/queue-0 .partitions[orders 1].committed":   committed,
				"end of fetch [orders 1]":                                  "4 <nil>",
			}
		}
		twins := comparison{plain: startingAt("0", "0"), changed: startingAt(c.start, c.committed)}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestARestoreMayOmitOnlyTheTimeOfAGap(t *testing.T) {
	const log = "GET /v1/topics/orders .logs[1]"
	const early, late = "2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z"
	for i, c := range []struct {
		after, start, plain, changed string
		mayDiffer                    bool
	}{
		{restoreBackup, "0", early, late, true},
		{restoreBackup, "2", early, late, false},
		{restoreBackup, "0", late, early, false},
		{restoreBackup, "0", early, "", false},
		{restartAll, "0", early, late, false},
	} {
		oldestAt := func(date string) facts {
			return facts{log + ".oldest": date, log + ".start": c.start, "fetched [orders 1:2]": "k=1"}
		}
		twins := comparison{plain: oldestAt(c.plain), changed: oldestAt(c.changed), history: map[string]bool{c.after: true}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestOnlyAnotherPositionExcusesAWait(t *testing.T) {
	const queue = "GET /v1/queues/queue-0 "
	const lag = "GET /v1/groups/queue-0/lag .partitions"
	for i, c := range []struct {
		paused, next, wait, key string
		mayDiffer               bool
	}{
		{"true", "", "", lag + "[orders 0].status", true},
		{"true", "", "4", lag + "[orders 0].status", false}, // only the verdicts differ
		{"true", "1", "", lag + "[orders 0].status", false},
		{"false", "", "", lag + "[orders 0].status", false},
		{"true", "", "", lag + "[orders 2].status", false},
		{"true", "", "", "GET /v3/kafka/skein/consumer/queue-0/status .status.totallag", false},
	} {
		state := func(next, wait, cause, fact string) facts {
			return facts{
				queue + ".paused":                    c.paused,
				queue + ".partitions[orders 1].next": next,
				lag + "[orders 1].waitsFor[0].end":   wait,
				lag + "[orders 0].cause":             cause,
				c.key:                                fact,
			}
		}
		plain := state("1", "4", "partition 1 waits for it", "5")
		changed := state(c.next, c.wait, "the queue is paused", "4")
		if got := (comparison{plain: plain, changed: changed}).mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestOnlyMarkersExcuseTheSizeOfABacklog(t *testing.T) {
	const lag = "GET /v1/groups/queue-0/lag "
	for i, c := range []struct {
		field, size, end string
		mayDiffer        bool
	}{
		{".partitions[orders 1].bytes", "162", "1", true},
		{".bytes", "162", "1", true},
		{".bytes", "1000", "1", false},
		{".bytes", "", "1", false},
		{".partitions[orders 1].bytes", "162", "2", false},
		{".partitions[orders 0].bytes", "162", "1", false},
	} {
		state := func(size, end string) facts {
			return facts{
				lag + c.field:                          size,
				lag + ".partitions[orders 1].logEnd":   end,
				"GET /v1/topics/orders .logs[1].bytes": "162",
				"end of fetch [orders 1]":              "2 <nil>",
			}
		}
		twins := comparison{plain: state("78", "2"), changed: state(c.size, c.end)}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestOnlyEmptyLogsMayHaveOtherEnds(t *testing.T) {
	const log = "GET /v1/topics/orders .logs[1]"
	between := func(start, end string) facts {
		return facts{log + ".start": start, log + ".end": end, log + ".highWatermark": end}
	}
	for i, c := range []struct {
		after          string
		plain, changed facts
		mayDiffer      bool
	}{
		{failOver, between("6", "6"), between("3", "3"), true},
		{failOver, between("5", "6"), between("3", "3"), false},
		{failOver, between("6", "6"), between("2", "3"), false},
		{failOver, between("6", "6"), between("7", "7"), false},
		{failOver, between("6", "6"), facts{}, false},
		{restartAll, between("6", "6"), between("3", "3"), false},
	} {
		twins := comparison{plain: c.plain, changed: c.changed, history: map[string]bool{c.after: true}}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("case %d may differ: got %t, want %t", i, got, c.mayDiffer)
		}
	}
}

func TestARestoreMayOnlyReduceTheBytesOfJobs(t *testing.T) {
	const key = "GET /v1/topics/orders/retention .deadBytes"
	for changed, want := range map[string]bool{"1518": true, "1600": false, "0": false, "": false} {
		twins := comparison{plain: facts{key: "1552"}, changed: facts{key: changed}, history: map[string]bool{restoreBackup: true}}
		if got := twins.mismatch() == nil; got != want {
			t.Errorf("1552 and %q may differ: got %t, want %t", changed, got, want)
		}
	}
}

func TestOnlyAManualRunMayBeLater(t *testing.T) {
	due := func(seconds string) facts {
		f := facts{}
		f.noteJSON("GET /v1/topic/orders/partitions/0/records .records[5].headers[0]", []any{topology.HeaderScheduledAt, "2026-01-01T00:00:" + seconds + "Z"})
		return f
	}
	for _, c := range []struct {
		plain, changed string
		mayDiffer      bool
	}{{"07.536", "08.736", true}, {"07.536", "58.736", false}, {"06", "08", false}} {
		twins := comparison{plain: due(c.plain), changed: due(c.changed), tolerance: 10 * time.Second}
		if got := twins.mismatch() == nil; got != c.mayDiffer {
			t.Errorf("%s and %s may differ: got %t, want %t", c.plain, c.changed, got, c.mayDiffer)
		}
	}
}
