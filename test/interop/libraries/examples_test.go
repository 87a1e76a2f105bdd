//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// failingHandlers has, for each example, the text that handles a record, and a replacement that first fails
// on the record "order-010". test/interop/kafkajvm does the same for Java.
var failingHandlers = map[string][2]string{
	"python/http_orders.py":       {"lambda job: print(", `lambda job: int("out of paper") if job.value == "order-010" else print(`},
	"python/http_exactly_once.py": {"outputs = ", `assert job.value != "order-010", "out of paper"; outputs = `},
	"python/kafka_orders.py":      {"print(", `assert b"order-010" not in message.value(), "out of paper"; print(`},
	"javascript/http-orders.js":   {"console.log(", `job.value === "order-010" ? BigInt("out of paper") : console.log(`},
	"javascript/kafka-orders.js":  {"console.log(", `message.value.includes("order-010") ? BigInt(console.error("out of paper")) : console.log(`},
	"go/http/main.go":             {"_, err := fmt.Printf(", `if string(record.Value) == "\"order-010\"" { panic("out of paper") }; _, err := fmt.Printf(`},
	"go/kafka/main.go":            {"if _, err := fmt.Printf(", `if string(record.Value) == "\"order-010\"" { panic("out of paper") }; if _, err := fmt.Printf(`},
}

// TestExamplesLoseNothing runs each example with a handler that fails in the middle of a backlog, and then
// as it is. Every record must be printed, or be a dead letter.
func TestExamplesLoseNothing(t *testing.T) {
	p := newProject(t, harness.Root())
	scene := p.newRecipeScene(t, harness.ClusterOptions{Size: 1})
	for i, example := range openRecipes {
		name, isExample := strings.CutPrefix(example.page, "examples/")
		if !isExample {
			continue
		}
		t.Run(strings.ReplaceAll(name, "/", "-"), func(t *testing.T) {
			switch name {
			case "python/kafka_orders.py":
				p.installPythonKafkaClient(t)
			case "javascript/kafka-orders.js":
				p.installNodeKafkaClient(t)
			}
			s := *scene
			s.T = t
			s.failExample(example, fmt.Sprint("example", i), failingHandlers[name])
		})
	}
}

func (s *recipeScene) failExample(example recipe, suffix string, edit [2]string) {
	if edit[0] == "" || strings.Count(example.source(s.T), edit[0]) != 1 {
		s.Fatalf("%v must have %q once", example, edit[0])
	}
	edited := *s
	edited.replacements = slices.Concat(edit[:], s.replacements)
	failing := edited.prepare(example, suffix)
	var orders []string
	for i := range 100 {
		orders = append(orders, fmt.Sprintf("order-%03d", i))
	}
	path := "/v1/topic/" + failing.topic + "/messages?split=lines&partition=0"
	s.broker.Must(s, http.StatusOK, "POST", harness.AdminPort, path, `"`+strings.Join(orders, "\"\n\"")+`"`)
	s.run(failing)
	harness.Eventually(s, timeout, "the handler fails", func() bool { return strings.Contains(failing.Output(), "out of paper") })
	_ = failing.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	s.awaitExit(failing)

	fixed := s.save(example, suffix)
	fixed.fed = len(orders)
	if strings.Contains(example.source(s.T), "customer-7") {
		fixed.fed += 2 // each run produces an order
	}
	s.run(fixed)
	s.awaitFinished(fixed, "a failing handler")
	fixed.stop(s.T, syscall.SIGTERM)

	// A traceback can show the failing record, so only the second run counts for it.
	handled := strings.ReplaceAll(failing.Output(), "order-010", "") + fixed.Output()
	if strings.Contains(failing.Output(), "dead-lettered a record") { // the Go example limits its attempts
		handled += "order-010"
	}
	lost := slices.DeleteFunc(orders, func(order string) bool { return strings.Contains(handled, order) })
	if len(lost) > 0 {
		s.Errorf("%v lost %v", example, lost)
	}
}
