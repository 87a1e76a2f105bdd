//go:build integration

package cli

import (
	"context"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A pipe accepts records that its reader may never take.
func TestConsumeGroupCommitsOnlyWhatAPipesReaderTook(t *testing.T) {
	t.Parallel()
	const recordSize, records = len("0/0\n"), 8
	b := stocked(t)
	for _, test := range []struct {
		group       string
		taken       int
		isInterrupt bool // instead of the reader's exit
	}{
		{group: "none", taken: 0},
		{group: "some", taken: 3},
		{group: "all", taken: records},
		{group: "interrupted", taken: 3, isInterrupt: true},
	} {
		reader, writer, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		c := root(Options{Out: writer, Err: t.Output(), Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return false }})
		c.SetArgs([]string{"consume", "orders", "-g", test.group, "-f", `%p/%o\n`})
		ended := make(chan error)
		go func() {
			err := c.ExecuteContext(ctx)
			writer.Close()
			ended <- err
		}()

		if _, err := io.ReadFull(reader, make([]byte, test.taken*recordSize)); err != nil {
			t.Fatal(err)
		}
		awaitReadable(t, reader) // the next record, or the end
		if test.isInterrupt {
			interrupt()
		} else {
			reader.Close()
		}
		if err := <-ended; err != nil {
			t.Errorf("%s: %v, want a quiet end", test.group, err)
		}
		committed := 0
		for p := range 3 {
			committed += b.Committed(test.group, "orders", p)
		}
		if committed != test.taken {
			t.Errorf("%s: %d records are committed, want %d", test.group, committed, test.taken)
		}
	}
}

func awaitReadable(t *testing.T, pipe *os.File) {
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(pipe.Fd()), Events: unix.POLLIN}}, -1)
		if err == nil {
			return
		}
		if err != unix.EINTR {
			t.Fatal(err)
		}
	}
}
