//go:build cluster

package libraries

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// checkStopTimeouts requires that a recipe with a hung handler ends before Kubernetes kills it.
func checkStopTimeouts(t *testing.T) {
	const gracePeriod, librarysWait = 30, 6 // seconds
	stopTimeout := regexp.MustCompile(`(?:StopTimeout|stopTimeoutMs): (\d+)`)
	for _, page := range []string{goGuide, typeScriptReadme} {
		for _, m := range stopTimeout.FindAllStringSubmatch(recipe{page: page}.source(t), -1) {
			seconds, err := strconv.Atoi(m[1])
			check(t, err)
			if seconds+librarysWait >= gracePeriod {
				t.Errorf("%s: %s leaves no time to exit", page, m[0])
			}
		}
	}
}

// startEdited runs one of securedRecipes with pairs of old and new text, and gives it a record per partition.
func (s *recipeScene) startEdited(block string, edits ...string) *runningRecipe {
	original := securedRecipes[slices.IndexFunc(securedRecipes, func(r recipe) bool { return r.block == block })]
	for pair := range slices.Chunk(edits, 2) {
		if !strings.Contains(original.source(s.T), pair[0]) {
			s.Fatalf("%v lacks %q", original, pair[0])
		}
	}
	edited := *s
	edited.replacements = slices.Concat(edits, s.replacements)
	r := edited.prepare(original, "edited-"+strings.ReplaceAll(block, ".", "-"))
	s.run(r)
	s.feed(r, anyValue, 1)
	return r
}

// interruptCall stops Go's consumer during a call that outlasts StopTimeout.
func (s *recipeScene) interruptCall() {
	r := s.startEdited("consume.go",
		"20 * time.Second", "time.Millisecond",
		"order.OrderID)\n\treturn nil", "order.OrderID)\n\t<-ctx.Done()\n\treturn ctx.Err()")
	r.awaitOutput("billing order")
	check(s.T, r.cmd.Process.Signal(syscall.SIGTERM))
	s.awaitExit(r)
	if !r.cmd.ProcessState.Success() {
		s.Errorf("%v ended with %v after SIGTERM", r.recipe, r.cmd.ProcessState)
	}
}

// signalAgain ends Go's worker, whose handler ignores its context.
func (s *recipeScene) signalAgain() {
	const first = "if len(job.Value) == 0 {"
	r := s.startEdited("work.go", first, `log.Print("hanging"); time.Sleep(time.Hour); `+first, "5 * time.Minute", "time.Hour")
	r.awaitOutput("hanging")
	harness.Eventually(s, timeout, "a further signal ends the worker", func() bool {
		_ = r.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		return r.hasEnded()
	})
}

const uploadRoute = `
from fastapi import Request

@app.post("/upload")
async def upload(request: Request) -> int:
    print("receiving", flush=True)
    return len(await request.body())

if __name__`

// holdRequest begins a request to the FastAPI recipe. The result completes it once the worker has failed.
func (s *recipeScene) holdRequest() (finish func()) {
	r := s.startEdited("server.py", "if __name__", uploadRoute)
	r.awaitOutput("Press CTRL+C")
	conn, err := net.Dial("tcp", regexp.MustCompile(`running on http://(\S+)`).FindStringSubmatch(r.Output())[1])
	check(s.T, err)
	s.Cleanup(func() { conn.Close() })
	_, err = fmt.Fprint(conn, "POST /upload HTTP/1.1\r\nHost: server\r\nContent-Length: 1\r\n\r\n")
	check(s.T, err)
	r.awaitOutput("receiving")

	return func() {
		r.awaitOutput("Waiting for connections to close")
		_, err := fmt.Fprint(conn, "x")
		check(s.T, err)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		check(s.T, err)
		defer response.Body.Close()
		s.awaitExit(r)
		if response.StatusCode != http.StatusOK || r.cmd.ProcessState.ExitCode() != 1 {
			s.Errorf("%v responded with %s, and ended with %v", r.recipe, response.Status, r.cmd.ProcessState)
		}
	}
}
