//go:build integration

package feeds

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 3, "how many seeds to run; any three in a row cover each kind of cluster")
)

// maxStreams bounds the streams that outlast a step, and so the cost of a run.
const maxStreams = 30

type step struct {
	name string
	run  func(*world, *topic)
}

var commonSteps = []step{
	{"cross the threshold", crossThreshold},
	{"drop connections", dropConnections},
	{"stall briefly", stallBriefly},
	{"stall", stall},
	{"throttle", throttle},
	{"read history", readHistory},
	{"grow", grow},
	{"transact", transact},
	{"expire", expire},
	{"compact", compact},
	{"fail over", failOverUnderCrowd},
	{"isolate", isolate},
}

func TestEachStreamGetsItsRecords(t *testing.T) {
	integration.Simulation(t)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Logf("repeat with -seed %d -seeds 1", seed)
			nodetest.Bubble(t, func(t *testing.T) { runSeed(t, seed) })
		})
	}
}

func runSeed(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	steps := slices.Clone(commonSteps)
	brokers := 3
	switch seed % 3 {
	case 1:
		brokers = 1
	case 0:
		brokers = pick(rng, []int{1, 3})
		steps = append(steps, step{"scale", scale}, step{"scale", scale})
	}
	rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })

	w := startWorld(t, rng, brokers)
	for _, next := range steps {
		// What a step draws depends on where streams have reconnected, and must not affect later steps.
		w.rng = rand.New(rand.NewPCG(rng.Uint64(), 0))
		topic := pick(w.rng, w.topics)
		t.Logf("%s: %s, %s, %d brokers, %d streams", time.Now().Format(time.TimeOnly), next.name, topic.name, w.Size(), len(w.streams))
		w.open(w.randomRequest(w.randomView(topic)), pick(w.rng, w.reachable()))
		next.run(w, topic)
		w.settle()
		for len(w.streams) > maxStreams {
			w.closeStreams([]*stream{pick(w.rng, w.streams)})
		}
	}
}
