package client

import (
	"errors"
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"strings"
)

const (
	maxTraceFrames = 32
	maxTraceBytes  = 2048
)

// A JobFailure says where a job last failed. A field is empty if the worker did not report it.
//
// [Client.Work] reports the location and the trace of a panic. An error has no location, and has a trace
// only if %+v prints more than its message.
type JobFailure struct {
	Worker   string
	Location string // the innermost line of the application's own code
	Trace    string // the innermost frames, innermost first
}

// A panicError is a handler's panic.
type panicError struct {
	summary         string // text without the stack
	text            string
	location, trace string
}

func (p *panicError) Error() string { return p.text }

// newPanicError must be called while the panicking frames are still on the stack.
func newPanicError(value any) *panicError {
	p := &panicError{summary: fmt.Sprintf("panic: %v", value)}
	p.text = p.summary + "\n" + string(debug.Stack())
	callers := make([]uintptr, maxTraceFrames)
	n := runtime.Callers(3, callers) // skips Callers, this function and the deferred one
	frames := runtime.CallersFrames(callers[:n])
	var lines []string
	for more := n > 0; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if strings.HasPrefix(f.Function, "runtime.") {
			continue
		}
		function := path.Base(f.Function)
		lines = append(lines, fmt.Sprintf("%s:%d in %s", f.File, f.Line, function))
		if p.location == "" && isApplication(f) {
			p.location = fmt.Sprintf("%s:%d in %s", path.Base(f.File), f.Line, function)
		}
	}
	p.trace = strings.Join(lines, "\n")
	return p
}

// locationOf returns the line at which a handler failed, or "" if that is unknown.
func locationOf(failure error) string {
	if p, ok := errors.AsType[*panicError](failure); ok {
		return p.location
	}
	return ""
}

// isApplication reports whether a frame belongs to the main module.
func isApplication(f runtime.Frame) bool {
	if strings.HasPrefix(f.Function, "main.") {
		return true
	}
	build, ok := debug.ReadBuildInfo()
	return !ok || strings.HasPrefix(f.Function, build.Main.Path)
}

// failureOptions returns the nack for a handler's error.
func failureOptions(failure error) settleOptions {
	o := settleOptions{Reason: truncateReason(failure.Error())}
	if p, ok := errors.AsType[*panicError](failure); ok {
		o.Location = p.location
		o.Trace = p.trace
	} else if detailed := fmt.Sprintf("%+v", failure); detailed != failure.Error() {
		o.Trace = detailed
	}
	o.Trace = o.Trace[:min(len(o.Trace), maxTraceBytes)]
	return o
}
