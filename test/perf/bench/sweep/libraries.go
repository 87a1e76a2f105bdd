package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"golang.org/x/sys/unix"
)

// libraries are the kinds of steps that call a library. Such a step responds with the CPU time of the
// call, in a new client. The start of an interpreter does not count. The calls are:
//
//	wait QUEUE ID               waits for the job's end
//	stream TOPIC FROM           reads up to the record "needle"
//	batches GROUP TOPIC         consumes up to that record, in batches that are gathered for 100 ms
//	work QUEUE TOPIC            starts a worker, and stops it after one job
//	output QUEUE TOPIC OUTPUT   receives a job, and writes and commits its output
var libraries = []string{"go", "node", "python"}

var programs = map[string][]string{"node": {"node", "call.js"}, "python": {"python3", "timed_call.py"}}

const needle = `"needle"`

// installScript gets the checkout.
const installScript = `
cp -r "$1/clients" "$1"/test/perf/bench/sweep/calls/* .
echo '{"type": "module"}' >package.json
npm pack ./clients/typescript
npm install --no-audit --no-fund ./skeinmq-*.tgz
python3 -m pip install --target site ./clients/python
`

// libraryCalls returns each call of the plan in each library.
func libraryCalls(_ context.Context, c *cluster) (rows []row, _ error) {
	for _, library := range libraries {
		for name, call := range c.plan.Calls {
			call.Run = library + " " + call.Run
			call.Scope = oneObject
			rows = append(rows, row{name: library + " " + name, recipe: call})
		}
	}
	return rows, nil
}

// library returns the library that r calls, or "".
func (r row) library() string {
	kind, _, _ := strings.Cut(r.Run, " ")
	if slices.Contains(libraries, kind) {
		return kind
	}
	return ""
}

// installLibraries installs the checkout's Python and TypeScript packages in dir, if a row needs one.
func installLibraries(ctx context.Context, dir string, rows []row) error {
	isInterpreted := func(r row) bool { return programs[r.library()] != nil }
	if !slices.ContainsFunc(rows, isInterpreted) {
		return nil
	}
	log.Print("installing the libraries")
	root, err := filepath.Abs(repository)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", installScript, "install", root)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("install the libraries: %w: %s", err, output)
	}
	return nil
}

// An interpreter runs a program of the directory "calls". That prints a line when it is ready, reads one
// call, and prints its CPU time.
type interpreter struct {
	cmd    *exec.Cmd
	input  io.Writer
	output *bufio.Reader
	stderr bytes.Buffer
}

// startInterpreter returns when the program is ready. It is installed above the cluster's directory.
func (c *cluster) startInterpreter(ctx context.Context, program []string) (*interpreter, error) {
	i := &interpreter{cmd: exec.CommandContext(ctx, program[0], program[1:]...)}
	i.cmd.Dir = filepath.Dir(c.dir)
	i.cmd.Env = append(i.cmd.Environ(), "PYTHONPATH=site", "SKEIN_BROKER="+c.url, "SKEIN_TOKEN="+c.token)
	i.cmd.Stderr = &i.stderr
	input, inputErr := i.cmd.StdinPipe()
	output, outputErr := i.cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, i.cmd.Start()); err != nil {
		return nil, err
	}
	i.input = input
	i.output = bufio.NewReader(output)
	_, err := i.readLine()
	return i, err
}

func (i *interpreter) call(line string) ([]byte, error) {
	if _, err := fmt.Fprintln(i.input, line); err != nil {
		return nil, err
	}
	return i.readLine()
}

func (i *interpreter) readLine() ([]byte, error) {
	line, err := i.output.ReadBytes('\n')
	if err != nil {
		i.stop()
		return nil, fmt.Errorf("%s: %s", i.cmd.ProcessState, &i.stderr)
	}
	return line, nil
}

func (i *interpreter) stop() {
	_ = i.cmd.Process.Kill() // it may have exited
	_ = i.cmd.Wait()
}

// callGo makes a call in this process, which does nothing else meanwhile.
func (c *cluster) callGo(ctx context.Context, call string) ([]byte, error) {
	library, err := client.New(client.Config{Servers: []string{c.url}, Token: c.token})
	if err != nil {
		return nil, err
	}
	defer library.Close()
	before, beforeErr := readClock(unix.CLOCK_PROCESS_CPUTIME_ID)
	err = goCall(ctx, library, strings.Fields(call))
	after, afterErr := readClock(unix.CLOCK_PROCESS_CPUTIME_ID)
	return fmt.Append(nil, after-before), errors.Join(err, ctx.Err(), beforeErr, afterErr)
}

func goCall(ctx context.Context, library *client.Client, args []string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	isNeedle := func(r *client.Record) bool { return string(r.Value) == needle }
	switch args[0] {
	case "wait":
		_, err := library.WaitJob(ctx, args[1], args[2])
		return err
	case "stream":
		for record, err := range library.Stream(ctx, args[1], client.StreamOptions{From: args[2]}) {
			if err != nil || isNeedle(record) {
				return err
			}
		}
		return errors.New("the stream has ended")
	case "batches":
		cfg := client.ConsumerConfig{Group: args[1], Topics: args[2:], MaxBatchWait: 100 * time.Millisecond}
		return library.ConsumeBatches(ctx, cfg, func(_ context.Context, records []*client.Record) error {
			if slices.ContainsFunc(records, isNeedle) {
				stop()
			}
			return nil
		})
	case "work":
		cfg := client.WorkConfig{Queue: args[1], Topic: args[2], MaxJobs: 1}
		return library.Work(ctx, cfg, func(context.Context, *client.Job) error { return nil })
	}
	return fmt.Errorf("unknown call %q", args[0])
}
