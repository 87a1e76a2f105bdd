//go:build cluster

package libraries

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

const (
	plainConcurrency = 8
	maxCrashes       = 6

	// goPlainWorkerEnv makes the test binary run the Go worker of plainWorkers.
	goPlainWorkerEnv = "GO_PLAIN_WORKER"
)

// plainWorkers returns the commands of workers that set nothing but plainConcurrency. A handler prints
// "start VALUE", does what its job's value names, and prints "end VALUE":
//
//	slow   return after a second
//	wait   return once the file $GATE exists
//	flaky  the same, but first fail on two deliveries without printing
//	crash  kill the worker
//	hang   never return
func plainWorkers(t *testing.T) map[string][]string {
	self, err := os.Executable()
	check(t, err)
	broker, err := harness.Binary()
	check(t, err)
	return map[string][]string{
		"python":     {"python3", "plain_worker.py"},
		"asyncio":    {"ASYNC=1", "python3", "plain_worker.py"},
		"typescript": {"node", "plain_worker.js"},
		"go":         {goPlainWorkerEnv + "=1", self},
		"command":    {"BROKER=" + broker, "sh", "plain_worker.sh"},
	}
}

func (p *project) testBadJobs(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	var running sync.WaitGroup // they mostly wait, so t.Parallel would run too few at a time
	for name, program := range plainWorkers(t) {
		running.Go(func() {
			t.Run(name, func(t *testing.T) { goodJobsRunBesideBadOnes(p.newScene(t, b, program)) })
		})
	}
	running.Wait()
}

// Beside one crashing job, one hung job and a killed worker, good jobs run at full concurrency.
func goodJobsRunBesideBadOnes(s *scene) {
	const good = plainConcurrency - 1 // the hung job has the last slot
	goodJobs := func(value string) []string { return slices.Repeat([]string{value}, good) }
	s.create(`"lease":"3s"`, append(goodJobs("flaky"), "hang")...)
	v := &supervisor{scene: s}
	v.restart()

	v.awaitFullConcurrency("flaky")
	v.worker.Kill()
	v.restart()
	v.awaitFullConcurrency("flaky")
	if n := s.suspects.Load(); n > 0 {
		s.Errorf("two reported failures and one kill have made %d suspects", n)
	}
	s.openGate()
	v.awaitCounts(counts{Backlog: 1, Acked: good})

	s.produce(slices.Concat([]string{"crash"}, goodJobs("slow"), goodJobs("slow"))...)
	v.awaitCounts(counts{Backlog: 1, Acked: 3 * good, Dead: 1})

	check(s.T, os.Remove(s.gate))
	s.produce(goodJobs("wait")...)
	v.awaitFullConcurrency("wait") // so the dead job is not the hung one
	s.openGate()
	v.awaitCounts(counts{Backlog: 1, Acked: 4 * good, Dead: 1})
	s.Logf("%d crashes, %d deliveries of suspects", v.crashes, s.suspects.Load())
}

// A supervisor restarts a scene's worker whenever it has crashed.
type supervisor struct {
	scene   *scene
	worker  worker
	crashes int
}

func (v *supervisor) restart() {
	v.scene.killProcesses() // as when a container ends
	v.worker = v.scene.start(fmt.Sprint("CONCURRENCY=", plainConcurrency))
}

func (v *supervisor) await(what string, ok func() bool) {
	s := v.scene
	s.Helper()
	harness.Eventually(s, timeout, what, func() bool {
		select {
		case <-v.worker.Done():
		default:
			return ok()
		}
		v.crashes++
		if v.running("crash") == 0 {
			s.Fatalf("the worker ended by itself: %v", v.worker.cmd.ProcessState)
		}
		if v.crashes > maxCrashes {
			s.Fatalf("one job has crashed %d workers", v.crashes)
		}
		v.restart()
		return false
	})
}

// running counts the handlers of the current worker that are running a job with this value.
func (v *supervisor) running(value string) int {
	output := v.worker.Output()
	return strings.Count(output, "start "+value+"\n") - strings.Count(output, "end "+value+"\n")
}

func (v *supervisor) awaitFullConcurrency(value string) {
	v.scene.Helper()
	v.await("the hung job and good ones fill all slots", func() bool {
		return v.running("hang") == 1 && v.running(value) == plainConcurrency-1
	})
}

func (v *supervisor) awaitCounts(want counts) {
	v.scene.Helper()
	v.await(fmt.Sprintf("the counts are %+v", want), func() bool {
		got := v.scene.counts()
		if got.Dead > want.Dead {
			v.scene.Fatalf("a neighbour is dead: %+v", got)
		}
		return got == want
	})
}

func runPlainGoWorker() {
	c, err := client.New(client.Config{Servers: []string{os.Getenv("SKEIN_URL")}})
	if err != nil {
		log.Fatal(err)
	}
	cfg := client.WorkConfig{Queue: os.Getenv("QUEUE"), Topic: os.Getenv("QUEUE"), Concurrency: plainConcurrency}
	log.Fatal(c.Work(context.Background(), cfg, handlePlainly))
}

func handlePlainly(_ context.Context, job *client.Job) error {
	value := string(job.Value)
	if value == "flaky" && job.Deliveries <= 2 {
		return errors.New("the service is down")
	}
	fmt.Println("start", value)
	switch value {
	case "slow":
		time.Sleep(time.Second)
	case "crash":
		time.Sleep(200 * time.Millisecond)
		os.Exit(137)
	case "hang":
		time.Sleep(time.Hour)
	default:
		for !gateIsOpen() {
			time.Sleep(100 * time.Millisecond)
		}
	}
	fmt.Println("end", value)
	return nil
}

func gateIsOpen() bool {
	_, err := os.Stat(os.Getenv("GATE"))
	return err == nil
}
