//go:build integration

package twins

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// program is the steps of one seed. Any subset of them is a program too: a step whose object is
// missing gets the same error from both twins.
type program struct {
	settings
	seed    uint64
	brokers int // of the changed twin, at first
	steps   []step
}

type step struct {
	number int    // in the complete program
	name   string // of its operation or change
	role   role
	text   string
	do     func(*twin)
}

type role int

const (
	isOperation   role = iota
	isDeclaration      // an operation that may come before a topic has its size
	isChange
	isQuietPoint
)

func (s step) String() string {
	if s.role == isChange {
		return fmt.Sprintf("%3d     CHANGE: %s", s.number, s.text)
	}
	return fmt.Sprintf("%3d %s", s.number, s.text)
}

func (p program) String() string {
	var numbers, lines []string
	for _, s := range p.steps {
		numbers = append(numbers, strconv.Itoa(s.number))
		lines = append(lines, s.String())
	}
	const format = "-seed %d -steps %s\nThe changed twin starts with %d brokers. Both have %+v.\n%s"
	return fmt.Sprintf(format, p.seed, strings.Join(numbers, ","), p.brokers, p.settings, strings.Join(lines, "\n"))
}

// only keeps the steps whose numbers are in a comma-separated list, or all if it is empty.
func (p program) only(numbers string) program {
	if numbers != "" {
		kept := strings.Split(numbers, ",")
		p.steps = slices.DeleteFunc(p.steps, func(s step) bool { return !slices.Contains(kept, strconv.Itoa(s.number)) })
	}
	return p
}

// action is an entry in the table of operations or of changes.
type action struct {
	name   string
	weight int // an action with a weight above 1 is in every program that has its feature
	draw   func(*generator) step
}

// generator draws a program. It makes all random choices, so that a step is the same in both twins.
type generator struct {
	*rand.Rand
	program

	topics []*topic
	groups []reader
	queues []reader
	serial int // of the last record

	ordering string // of the queues that keep the order of a key

	move       string // restoreBackup, useStandby or empty
	brokersNow int    // the size of the changed twin
	restores   int    // a backup has no idempotency keys or deduplication ids
	repeatable []step // writes that have an idempotency key
}

type topic struct {
	name          string
	partitions    int
	partitioner   string
	keepsKeyOrder bool
}

// reader is a group or a queue.
type reader struct {
	name      string
	topic     *topic
	isOrdered bool // it gets the records of a key in order, within a partition
}

// generate uses swarm testing: each program has only a few features and changes, which it therefore
// combines in depth. A uniform mix would rarely take one object through five particular steps.
func generate(seed uint64) program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.seed = seed
	g.brokers = pick(g, 1, 3, 3)
	g.brokersNow = g.brokers
	g.lagRefresh = pick(g, time.Second, time.Second, time.Second, 5*time.Second)
	g.keepsLong = g.oneIn(2)
	g.ordering = pick(g, "key", "latest")

	g.move = pick(g, "", "", "", "", restoreBackup, useStandby)

	chosen := g.chooseFeatures()
	var operations []action
	for _, f := range chosen {
		operations = append(operations, g.someOf(f.operations)...)
	}
	for _, change := range earlyChanges {
		if g.oneIn(2) {
			g.add(change, isChange)
		}
	}
	for _, f := range chosen {
		for _, declaration := range f.declarations {
			g.add(declaration, isDeclaration)
		}
	}
	rarity := 8
	if g.move != "" { // a copy has no aborted records, so its log then begins with a hole
		rarity = 2
	}
	if g.oneIn(rarity) {
		g.add(abortFirstTransaction, isOperation)
	}
	disturbances := g.someOf(changes)
	if g.keepsLong {
		disturbances = append(disturbances, omission, omission)
	}
	for round := range 2 {
		for range 15 + g.IntN(20) {
			g.add(pick(g, operations...), isOperation)
			if g.oneIn(6) {
				g.add(pick(g, disturbances...), isChange)
			}
		}
		g.add(quietPoint, isQuietPoint)
		if round == 0 && g.move == restoreBackup {
			g.addRestore()
		}
	}
	if g.move == useStandby { // last, because it leaves a gap in the offsets
		g.addFailover(g.target(), pick(g, "", "", "groups: ['*'], schema-registry: false"))
		return g.program
	}
	g.add(pick(g, disturbances...), isChange)
	g.add(quietPoint, isQuietPoint)
	return g.program
}

func (g *generator) addRestore() {
	target := g.target()
	g.add(stopClients, isOperation)
	g.add(restoreInto(target), isChange)
	g.restores++
	g.repeatable = nil
	if target.retention != sameAge {
		g.add(quietPoint, isQuietPoint)
		g.add(repeatSettings, isChange)
	}
}

func (g *generator) addFailover(t target, optionalKeys string) {
	g.add(stopClients, isOperation)
	g.add(failOverTo(t, optionalKeys), isChange)
	g.add(quietPoint, isQuietPoint)
	g.add(resumeReaders, isOperation)
}

var quietPoint = action{draw: func(*generator) step { return step{text: "quiet point"} }}

// chooseFeatures returns the topics, one kind of reader, and a few other features.
func (g *generator) chooseFeatures() []feature {
	chosen := []feature{topicFeature}
	main := g.IntN(len(readerFeatures))
	rarity := 5
	if g.move != "" { // a copy has code of its own for each feature
		rarity = 3
	}
	for i, f := range slices.Concat(readerFeatures, otherFeatures) {
		if f.staysBehind && g.move == useStandby {
			continue
		}
		if i == main || g.oneIn(rarity) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}

// someOf leaves out half of the optional actions, and repeats the others according to their weights.
func (g *generator) someOf(actions []action) (chosen []action) {
	for _, a := range actions {
		if a.weight > 1 || g.oneIn(2) {
			chosen = append(chosen, slices.Repeat([]action{a}, a.weight)...)
		}
	}
	return chosen
}

func (g *generator) add(a action, r role) {
	s := a.draw(g)
	s.number = len(g.steps)
	s.name = a.name
	s.role = r
	g.steps = append(g.steps, s)
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// does returns a step with a description.
func does(do func(*twin), format string, args ...any) step {
	return step{text: fmt.Sprintf(format, args...), do: do}
}

// calls returns a step that makes one request. The formatted text is "METHOD PATH" or "METHOD PATH BODY".
func calls(format string, args ...any) step { return callsWith(nil, format, args...) }

func callsWith(header []string, format string, args ...any) step {
	text := fmt.Sprintf(format, args...)
	method, rest, _ := strings.Cut(text, " ")
	path, body, _ := strings.Cut(rest, " ")
	return step{text: text, do: func(w *twin) { w.call(method+" "+path, body, header...) }}
}
