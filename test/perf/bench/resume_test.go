package main

import (
	"slices"
	"testing"
)

func TestResumeMeasuresOnlyUnfinishedWorkloads(t *testing.T) {
	cfg := config{Headline: true, Rounds: 3, Systems: products, Workloads: []string{"e2e", "drain", "kill"}}
	for _, test := range []struct {
		name     string
		workload string // whose results on Kafka are edited
		edit     func(*result)
		want     []string
	}{
		{"complete", "drain", func(*result) {}, nil},
		{"missing round", "drain", func(r *result) { r.Round = min(r.Round, 1) }, []string{"drain"}},
		{"cold", "drain", func(r *result) { r.Figures[compilerShare] = 0.1 }, []string{"drain"}},
		{"noisy", "drain", func(r *result) { r.Figures[otherLoad] = 0.5 }, []string{"drain"}},
		{"other version", "e2e", func(r *result) { r.Version = "old" }, []string{"e2e"}},
		{"other machine", "e2e", func(r *result) { r.Setup.Description = "old" }, []string{"e2e"}},
		{"failed failover", "kill", func(r *result) { r.Error = "stalled" }, []string{"kill", "e2e"}},
	} {
		var earlier results
		for _, p := range cfg.pairings() {
			for number := range cfg.rounds(p.workload) {
				r := attempt(p.system.name, p.workload.name, number, figures{cpuPerMillion: 1})
				r.Setup = describeSetup(cfg)
				if r.System == apacheKafka && r.Workload == test.workload {
					test.edit(&r)
				}
				earlier = append(earlier, r)
			}
		}
		got := cfg.unfinishedWorkloads(earlier)
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}
