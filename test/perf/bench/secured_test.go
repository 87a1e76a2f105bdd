package main

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyASecuredRunHasSecuredSystems(t *testing.T) {
	for _, cfg := range []config{{}, {Headline: true}, {Cloud: true}} {
		if slices.ContainsFunc(completeRun(cfg), func(r result) bool { return isSecured(r.System) }) {
			t.Errorf("a run with %+v has a secured system", cfg)
		}
	}
}

func TestPublishSecuredFillsEveryColumn(t *testing.T) {
	root := copyPages(t)
	err := publishSecured(completeRun(config{Secured: true}), root)
	if err != nil {
		t.Fatal(err)
	}
	page := readPage(t, root, performancePage)
	requireText(t, page,
		"| Skein | Skein, secured | Skein, Kafka port | Skein, Kafka port, secured | Kafka | Kafka, secured | NATS | NATS, secured |\n",
		"| Read a backlog | 1 | 1 | 1 | 1 | 1 | 1 | 1 | 1 |\n",
		"| One record per POST, 500/s | 1 | 1 |  |  |  |  |  |  |\n",
		generatedBlock.FindString(readPage(t, repository, performancePage))) // the headline table stays
}

func TestPublishSecuredRejectsPartialAndMixedResults(t *testing.T) {
	for message, edit := range map[string]func(*result){
		"has no results":    func(r *result) { r.Workload = "large" },
		"-smoke":            func(r *result) { r.Setup.Smoke = true },
		`"Skein old" and "`: func(r *result) { r.Version = "Skein old" },
	} {
		all := completeRun(config{Secured: true})
		edit(&all[0])
		err := publishSecured(all, copyPages(t))
		if err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("got %v, want an error with %q", err, message)
		}
	}
}

func TestSecuredSystemsAreComparedWithEachOther(t *testing.T) {
	all := results{
		attempt(skeinDefault, "drain", 0, figures{cpuPerMillion: 2}),
		attempt(skeinDefault+securedSuffix, "drain", 0, figures{cpuPerMillion: 3}),
		attempt(skeinKafka+securedSuffix, "drain", 0, figures{cpuPerMillion: 5}),
		attempt(apacheKafka, "drain", 0, figures{cpuPerMillion: 2}),
		attempt(apacheKafka+securedSuffix, "drain", 0, figures{cpuPerMillion: 4}),
	}
	requireText(t, securedTable(all), "| Read a backlog | 2 | 3 | 5 ▼ | 2 | 4 |\n")
	requireText(t, ratios(all), "0.750 of kafka-secured, 0.600 of skein-kafka-secured, 1.500 of skein\n")
}
