//go:build cluster && kube

package libraries

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/skeinmq/skein/test/harness"
)

var (
	beforeFlag = flag.String("before", harness.LastRelease, "the `commit` of the older version in TestSideBySide")
	afterFlag  = flag.String("after", unreleased, "the `commit` of the newer version; the default is the working tree")
	runsFlag   = flag.Int("runs", 3, "runs of each program with each version; the report has the one with the median CPU time")
)

// costlierFactor is the growth of a cost that the report points out.
const costlierFactor = 1.5

// version is a commit or the working tree, with its broker, libraries and chart.
type version struct {
	name    string
	source  string
	broker  string // empty for the one under test
	project *project
}

func installVersion(t *testing.T, name string) version {
	v := version{name: name, source: harness.Root()}
	if name != unreleased {
		v.source = harness.ReleasedSource(t, name)
		v.broker = harness.ReleasedBroker(t, name)
	}
	v.project = newProject(t, v.source)
	return v
}

// result is what one run of an application did and cost. A cost that does not apply is 0.
type result struct {
	Outcome     string
	CPUSeconds  float64
	MemoryBytes float64
	Requests    float64 // that the broker served
}

// application is a whole program that the releases must serve alike.
type application struct {
	name string
	want string // a regular expression for the outcome
	runs int
	run  func(*testing.T, version) result
}

// TestSideBySide runs each application with two versions, and prints their outcomes and costs. It
// fails on a wrong outcome of the newer version. Costs depend on the machine, so it only marks them.
func TestSideBySide(t *testing.T) {
	before := installVersion(t, *beforeFlag)
	after := installVersion(t, *afterFlag)
	var report strings.Builder
	table := tabwriter.NewWriter(&report, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "APPLICATION\tVERSION\tCPU\tMEMORY\tREQUESTS\tOUTCOME")

	for _, app := range applications(before) {
		t.Run(app.name, func(t *testing.T) {
			var older, newer []result
			for range app.runs { // in turns, so that other load on the machine affects both
				older = append(older, app.runAlone(t, before))
				newer = append(newer, app.runAlone(t, after))
			}
			for _, r := range newer {
				if !regexp.MustCompile("^" + app.want + "$").MatchString(r.Outcome) {
					t.Errorf("%s: %s\nwant: %s", after.name, r.Outcome, app.want)
				}
			}
			fmt.Fprintf(table, "%s\t%s\t%s\n", app.name, before.name, median(older).cells(result{}))
			fmt.Fprintf(table, "\t%s\t%s\n", after.name, median(newer).cells(median(older)))
		})
	}
	check(t, table.Flush())
	fmt.Fprint(os.Stdout, &report)
}

// runAlone runs the application in a subtest, whose end stops the processes that it has started.
func (app application) runAlone(t *testing.T, v version) result {
	r := result{Outcome: "did not finish"}
	t.Run(v.name, func(t *testing.T) { r = app.run(t, v) })
	return r
}

func median(results []result) result {
	slices.SortFunc(results, func(a, b result) int { return cmp.Compare(a.CPUSeconds, b.CPUSeconds) })
	return results[len(results)/2]
}

// cells formats the result for a table, with the ratio of each cost to that of base.
func (r result) cells(base result) string {
	return strings.Join([]string{
		formatCost("%.2f s", r.CPUSeconds, base.CPUSeconds),
		formatCost("%.0f MiB", r.MemoryBytes/(1<<20), base.MemoryBytes/(1<<20)),
		formatCost("%.0f", r.Requests, base.Requests),
		r.Outcome,
	}, "\t")
}

func formatCost(format string, cost, base float64) string {
	switch {
	case cost == 0:
		return "-"
	case base == 0:
		return fmt.Sprintf(format, cost)
	case cost > costlierFactor*base:
		return fmt.Sprintf(format+" (x%.2f, COSTLIER)", cost, cost/base)
	}
	return fmt.Sprintf(format+" (x%.2f)", cost, cost/base)
}
