package nodetest

import (
	"context"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"
)

const maxRunningScenarios = 64

// Scenario is a test that shares its cluster with others. It must not inject faults.
type Scenario func(t testing.TB, c *Cluster)

// RunScenarios runs scenarios concurrently in one Bubble, on the cluster that start returns. That is
// far cheaper than a cluster for each. Every scenario is a subtest, which -run can select.
func RunScenarios(t *testing.T, start func(*testing.T) *Cluster, scenarios map[string]Scenario) {
	t.Helper()
	// A bubble cannot have subtests, so they wait outside it and only collect the results.
	var subtests sync.WaitGroup
	defer subtests.Wait()
	finished := make(chan struct{})
	defer close(finished)
	selected := map[*testing.T]Scenario{}
	for name, scenario := range scenarios {
		started := make(chan *testing.T)
		subtests.Go(func() {
			defer close(started)
			t.Run(name, func(subtest *testing.T) {
				started <- subtest
				<-finished
			})
		})
		if subtest, ok := <-started; ok {
			selected[subtest] = scenario
		}
	}

	Bubble(t, func(bubble *testing.T) {
		c := start(bubble)
		var running errgroup.Group
		running.SetLimit(maxRunningScenarios)
		for subtest, scenario := range selected {
			running.Go(func() error {
				scenario(scenarioTest{subtest, bubble}, c)
				return nil
			})
		}
		_ = running.Wait()
		if t.Failed() {
			bubble.Fail() // so that the cluster prints its logs
		}
	})
}

// scenarioTest reports to a subtest, and keeps all that can block inside the bubble.
type scenarioTest struct {
	testing.TB
	bubble *testing.T
}

func (s scenarioTest) Context() context.Context { return s.bubble.Context() }
func (s scenarioTest) Cleanup(f func())         { s.bubble.Cleanup(f) }
