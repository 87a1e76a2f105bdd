//go:build integration

package health

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var (
	alone      = flag.Bool("alone", false, "run each nuisance alone")
	chosenPair = flag.String("pair", "", "the two nuisances to run, as A,B, instead of those that each seed draws")
)

// A nuisance is something ordinary that happens to one client, job, disk or connection, and does not
// heal by itself. Only name and start are required. The functions run on the test's goroutine, in the
// order of the fields.
type nuisance struct {
	name    string
	brokers int      // the size of the smallest cluster in which it can happen
	flags   []string // of all brokers
	// uses names what it cannot share with another nuisance, such as usesDisk.
	uses []string
	// excludes names what another nuisance must not use, although this one does not use it either.
	excludes []string

	setup   func(*stage) // before the brokers start
	prepare func(*scene) // before the bystanders start
	start   func(*scene)

	// lasts is how long it takes to have its full effect, such as a timeout that must pass.
	lasts time.Duration
	// waits has the bystanders that a guarantee makes wait, and for how long in all.
	waits map[string]time.Duration
	// strict demands that nobody notices it, if it runs alone: no attempt fails, and no leader changes.
	strict bool

	// named checks that the status, or the error of the nuisance's own client, says what is wrong.
	named check
	// cure does what the manual says.
	cure func(*scene)
	// caughtUp checks the nuisance's own work. The run checks that of the bystanders.
	caughtUp check
}

// A check is repeated until it returns nil, or checkTimeout has passed.
type check func(*scene) error

const checkTimeout = 2 * time.Minute

// Values of nuisance.uses. Any other text works as well.
const (
	usesDisk   = "disk"   // it limits or fills a disk
	usesQuorum = "quorum" // it stops, slows or cuts off a broker, so the others must be healthy
	usesWorker = "worker" // it configures, stops or crashes goWorker

	usesAccounts = "accounts" // it needs authentication on, or off
	usesRestart  = "restart"  // it restarts a broker
)

// nuisances returns new rows, whose closures may keep the state of one run.
func nuisances() []nuisance {
	return slices.Concat(jobNuisances(), diskNuisances(), peerNuisances(), clientNuisances(), outsideNuisances())
}

// conflicts reports whether two nuisances cannot run together.
func conflicts(a, b nuisance) bool {
	if a.name == b.name || overlap(a.uses, b.uses) || overlap(a.excludes, b.uses) || overlap(a.uses, b.excludes) {
		return true
	}
	for _, setting := range a.flags {
		name, _, _ := strings.Cut(setting, "=")
		differs := func(other string) bool { return other != setting && strings.HasPrefix(other, name+"=") }
		if slices.ContainsFunc(b.flags, differs) {
			return true
		}
	}
	return false
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(text string) bool { return slices.Contains(b, text) })
}

func TestEachNuisance(t *testing.T) {
	integration.Simulation(t)
	if !*alone {
		t.Skip("slow: needs -alone")
	}
	for _, n := range nuisances() {
		for _, size := range clusterSizes(n) {
			t.Run(fmt.Sprintf("%s/brokers=%d", n.name, size), func(t *testing.T) {
				for _, seed := range seeds.Range(1, 1) {
					runNuisances(t, size, seed, n.name)
				}
			})
		}
	}
}

func clusterSizes(n nuisance) []int {
	if n.brokers > 1 {
		return []int{max(n.brokers, 3)}
	}
	return []int{1, 3}
}

// fixedPairs run unless a flag selects seeds. They are named, because a seed's pair changes with the table.
var fixedPairs = []struct {
	size int
	a, b string
}{
	{1, "crashing-job", "reader-attaches-a-queue"},
	{1, "killed-worker-with-a-hung-job", "reminder-keeps-its-topic"},
	{1, "growth-with-ordering-key", "connections-go-silent"},
	{3, "burst-through-every-broker", "killed-worker"},
	{3, "dns-is-gone", "jobs-that-ignore-their-timeout"},
}

func TestPairsOfNuisances(t *testing.T) {
	integration.Simulation(t)
	runPair := func(size int, seed uint64, a, b string) {
		t.Run(fmt.Sprintf("brokers=%d/seed=%d,%s,%s", size, seed, a, b), func(t *testing.T) { runNuisances(t, size, seed, a, b) })
	}
	if !seeds.Chosen() && *chosenPair == "" {
		for _, pair := range fixedPairs {
			runPair(pair.size, 1, pair.a, pair.b)
		}
		return
	}
	for _, seed := range seeds.Range(1, 1) {
		for _, size := range []int{1, 3} {
			a, b := drawPair(rand.New(rand.NewPCG(seed, uint64(size))), size)
			if *chosenPair != "" {
				a, b, _ = strings.Cut(*chosenPair, ",")
			}
			runPair(size, seed, a, b)
		}
	}
}

func drawPair(rng *rand.Rand, size int) (a, b string) {
	rows := slices.DeleteFunc(nuisances(), func(n nuisance) bool { return n.brokers > size })
	for {
		first := rows[rng.IntN(len(rows))]
		second := rows[rng.IntN(len(rows))]
		if !conflicts(first, second) {
			return first.name, second.name
		}
	}
}

// runNuisances starts the named nuisances beside the bystanders, and checks three things:
//
//  1. Every bystander keeps making progress, except as far as a row's waits allow.
//  2. The status, or the client's own error, names each nuisance.
//  3. After the cures, everything catches up.
//
// The seed selects the bystanders' keys, the moments of the starts, and the order of the cures.
func runNuisances(t *testing.T, size int, seed uint64, names ...string) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	nodetest.Bubble(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(seed, 0))
		began := time.Now()
		rows := selectNuisances(t, names)
		s := newScene(t, size, rng, rows)
		defer s.close()
		for _, n := range rows {
			if n.prepare != nil {
				n.prepare(s)
			}
		}
		p := s.startBystanders()
		generations := len(s.status().Generations)

		var fullEffect time.Time
		for _, n := range rows {
			time.Sleep(time.Duration(rng.Int64N(int64(2 * time.Second))))
			p.beginPhase("progress beside " + n.name)
			p.allow(n)
			n.start(s)
			if end := time.Now().Add(n.lasts); end.After(fullEffect) {
				fullEffect = end
			}
		}
		p.awaitRounds(6)
		p.awaitTime(fullEffect)
		for _, n := range rows {
			s.expect("naming "+n.name, n.named)
		}
		p.awaitRounds(2)

		rng.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
		p.beginPhase("progress during the cure")
		for _, n := range rows {
			if n.cure != nil {
				n.cure(s)
			}
		}
		for _, n := range rows {
			s.expect("catching up after "+n.name, n.caughtUp)
		}
		s.expect("catching up of the bystanders", func(*scene) error { return p.checkNobodyWaits() })
		p.endAllowances()
		p.awaitRounds(2)
		t.Logf("%d rounds in %v", p.endedRounds(), time.Since(began).Round(time.Second))
		if s.isAlone && rows[0].strict {
			s.expectNoFailover(generations)
		}
	})
}

func selectNuisances(t *testing.T, names []string) (rows []nuisance) {
	table := nuisances()
	for _, name := range names {
		i := slices.IndexFunc(table, func(n nuisance) bool { return n.name == name })
		if i < 0 {
			t.Fatalf("no nuisance is named %q", name)
		}
		rows = append(rows, table[i])
	}
	return rows
}
