package main

import (
	"strings"
	"testing"
	"time"
)

func TestTableComparesWithThePeer(t *testing.T) {
	at := func(rate float64) round { return round{[2]phase{{rate, 10}, {50, 20}}, 30} }
	report := table([]row{
		{loads[0], "BullMQ", redis, []round{at(90), at(110)}},
		{loads[0], "skeinmq", oneBroker, []round{at(900), at(1), at(250)}},
	})
	if want := "| skeinmq | 1 broker | 250 (2.50×) | 10 | 50 (1.00×) | 20 | 30 |\n"; !strings.HasSuffix(report, want) {
		t.Errorf("%q is missing from:\n%s", want, report)
	}
}

func TestStreamTableComparesWithinALanguage(t *testing.T) {
	at := func(rate float64) []drain { return []drain{{phase{rate, 5}, 80, 2}} }
	report := streamTable([]streamRow{
		{consumer{"Node", "KafkaJS", true}, at(1000), drain{}},
		{consumer{"Python", "kafka-python", true}, at(100), drain{}},
		{consumer{"Python", "skeinmq", false}, at(250), drain{PeakMiB: 90}},
	})
	want := "| Python | kafka-python | 100 | 5.0 | 2.0 | 80 | |\n| Python | skeinmq | 250 (2.50×) | 5.0 | 2.0 | 80 | 90 |\n"
	if !strings.HasSuffix(report, want) {
		t.Errorf("%q is missing from:\n%s", want, report)
	}
}

func TestLiveSummaryShowsAConsumerThatFallsBehind(t *testing.T) {
	// Two records are due each second. The last call ends after the run.
	calls := []liveCall{
		{time.Second, []int{0}},
		{6 * time.Second, []int{1, 2}},
		{9 * time.Second, []int{3, 5, 6}},
		{11 * time.Second, []int{4}},
	}
	got, err := summarize(calls, 2, 10*time.Second)
	if want := (liveRound{rate: 1, batch: 2.5, ageSeconds: 8}); err != nil || got != want {
		t.Errorf("summarize = %+v, %v; want %+v", got, err, want)
	}
	if _, err := summarize([]liveCall{{time.Second, []int{0, 0}}}, 2, 10*time.Second); err == nil {
		t.Error("a repeated record was accepted")
	}
}
