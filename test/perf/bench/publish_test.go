package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// completeRun returns a result for each pairing of a run with the given mode, and with a baseline.
func completeRun(cfg config) (all results) {
	cfg.Baseline = "old"
	for _, s := range systems {
		cfg.Systems = append(cfg.Systems, s.name)
	}
	for _, w := range workloads {
		cfg.Workloads = append(cfg.Workloads, w.name)
	}
	cfg.BaselineWorkloads = cfg.Workloads
	for _, p := range cfg.pairings() {
		r := attempt(p.system.name, p.workload.name, 0, figures{cpuPerMillion: 1, throughput: 1, deliveryMedian: 1, slowestDelivery: 1, peakRSS: 1})
		r.Setup.Description = "Test hardware."
		all = append(all, r)
	}
	return all
}

func readPage(t *testing.T, docs, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(docs, page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachRunReplacesOnlyItsTable(t *testing.T) {
	published := filepath.Join(repository, "docs")
	for _, cfg := range []config{{}, {Headline: true}, {Cloud: true}} {
		p, all, docs := cfg.publication(), completeRun(cfg), t.TempDir()
		if err := os.Mkdir(filepath.Join(docs, "internals"), 0o755); err != nil {
			t.Fatal(err)
		}
		old := readPage(t, published, p.page)
		if err := os.WriteFile(filepath.Join(docs, p.page), []byte(old), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := p.publish(all, docs); err != nil {
			t.Fatal(err)
		}
		if err := p.publish(all[1:], docs); err == nil {
			t.Errorf("%q: a partial run was published", p.flag)
		}
		if err := p.publish(append(all, result{Setup: setup{Smoke: true}}), docs); err == nil {
			t.Errorf("%q: smoke results were published", p.flag)
		}

		before, rest, _ := strings.Cut(old, p.beginMarker())
		_, after, _ := strings.Cut(rest, endMarker)
		generated, keptStart := strings.CutPrefix(readPage(t, docs, p.page), before)
		generated, keptEnd := strings.CutSuffix(generated, after)
		if !keptStart || !keptEnd {
			t.Errorf("%q: text outside the markers changed", p.flag)
		}
		requireText(t, generated, "| Skein |", "Test hardware.")
		if strings.Contains(generated, "Baseline") {
			t.Errorf("%q: the baseline was published", p.flag)
		}
		_, err := os.Stat(filepath.Join(docs, "internals", chartFile))
		if hasChart := err == nil; hasChart != p.charted {
			t.Errorf("%q: wrote a chart: %v, want %v", p.flag, hasChart, p.charted)
		}
	}
}

func TestHeadlineRunFillsEveryRow(t *testing.T) {
	text := headlineTable(completeRun(config{Headline: true}))
	requireText(t, text, "| Measure | Skein | Skein, Kafka port | Baseline | Kafka | Kafka, fsync | NATS |\n")
	for _, h := range headlineRows {
		requireText(t, text, "| "+h.title+" | 1 | 1 | 1 | 1 |")
	}
	requireText(t, headlineTable(example), "| Read a backlog: broker CPU µs per record | 3 ▼ | 1.50 † |\n")
}
