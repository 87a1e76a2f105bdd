package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// inputLine is a location in the input, for messages.
type inputLine struct {
	file   string // "stdin" or the file name
	number int    // from 1; 0 for a whole file
}

func (l inputLine) where() string {
	if l.number == 0 {
		return l.file
	}
	return fmt.Sprintf("%s line %d", l.file, l.number)
}

// inputRecord is a record and the line on which its input starts.
type inputRecord struct {
	line   inputLine
	record client.Record
}

// input reads the files of a produce command in order and turns them into records.
type input struct {
	p    *producer
	out  chan<- []inputRecord
	left int64 // records still allowed by --num; a skipped blank line counts as one
}

// Limits of a slice of records that is sent on input.out.
const (
	inputRun      = 256
	inputRunBytes = 64 << 10
)

var errTooLong = fmt.Errorf("input exceeds the limit of %s per record or JSON value", units.FormatSize(command.MaxInput))

// read sends the records of files on in.out and closes it. It stops when ctx ends, or at the first
// invalid line after sending the records before it.
func (in *input) read(ctx context.Context, files []string) error {
	defer close(in.out)
	for _, name := range files {
		if in.left <= 0 {
			break
		}
		if err := in.readFile(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// checkInputs reports the files that cannot be read, before any record is sent.
func checkInputs(files []string) error {
	return command.CheckEach(files, func(name string) error {
		if name == "-" {
			return nil
		}
		info, err := os.Stat(name)
		switch {
		case err != nil:
		case info.IsDir():
			err = fmt.Errorf("%s is a directory", name)
		case info.Mode().IsRegular(): // opening a named pipe would disturb its writer
			var f *os.File
			if f, err = os.Open(name); err == nil {
				return f.Close()
			}
		default:
			return nil
		}
		return fmt.Errorf("read input: %w", err)
	})
}

func (in *input) readFile(ctx context.Context, name string) error {
	f, err := in.p.Open(name)
	if err != nil {
		return fmt.Errorf("read input: %w", err)
	}
	defer f.Close()
	line := inputLine{file: command.InputName(name)}
	switch {
	case in.p.flags.whole:
		data, err := io.ReadAll(io.LimitReader(f, command.MaxInput+1))
		if len(data) > command.MaxInput {
			err = errTooLong
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", line.where(), err)
		}
		run, err := in.parse(nil, line, data)
		in.emit(ctx, run)
		return err
	case in.p.flags.raw:
		return in.readLines(ctx, f, line)
	}
	return in.readLines(ctx, units.NewTextReader(f), line)
}

// readLines sends records as soon as no more input is buffered, so a slow pipe adds no latency.
func (in *input) readLines(ctx context.Context, f io.Reader, line inputLine) error {
	r := bufio.NewReaderSize(f, 256<<10)
	var run []inputRecord
	defer func() { in.emit(ctx, run) }()
	size := 0
	for line.number = 1; in.left > 0; {
		data, err := readLine(r)
		if err == io.EOF {
			return nil
		}
		if line.number == 1 && !in.p.flags.raw {
			if format := units.Compression(data); format != "" {
				return fmt.Errorf("%s is compressed; pipe it through %s -dc, or use --whole to store it as one record", line.file, format)
			}
			in.checkFirstLine(line, data)
		}
		if err == nil && in.p.flags.records {
			data, err = completeJSON(r, data)
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", line.where(), err)
		}
		if run, err = in.parse(run, line, data); err != nil {
			return err
		}
		line.number += 1 + bytes.Count(data, []byte("\n"))
		if size += len(data); len(run) >= inputRun || size >= inputRunBytes || r.Buffered() == 0 {
			sent := in.emit(ctx, run)
			if run, size = nil, 0; !sent {
				return nil
			}
		}
	}
	return nil
}

// checkFirstLine warns about text that will not be split as intended. It is not an error, because
// lines may hold binary data.
func (in *input) checkFirstLine(line inputLine, data []byte) {
	if !in.p.flags.records && bytes.IndexByte(data, '\r') >= 0 {
		in.p.Warn(line.where() + " contains a carriage return; only LF and CRLF end a line")
	}
}

// parse appends the records in data to run, up to the limit of --num.
func (in *input) parse(run []inputRecord, line inputLine, data []byte) ([]inputRecord, error) {
	all, err := in.p.parse(run, line, data)
	n := min(int64(len(all)-len(run)), in.left)
	in.left -= max(n, 1)
	return all[:len(run)+int(n)], err
}

// emit sends run unless it is empty. It reports false if ctx ended first.
func (in *input) emit(ctx context.Context, run []inputRecord) bool {
	if len(run) == 0 {
		return true
	}
	select {
	case in.out <- run:
		return true
	case <-ctx.Done():
		return false
	}
}

// completeJSON appends lines to data until its brackets are balanced or the input ends.
func completeJSON(r *bufio.Reader, data []byte) ([]byte, error) {
	for depth := recordjson.Depth(data); depth > 0; {
		next, err := readLine(r)
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		if data = append(append(data, '\n'), next...); len(data) > command.MaxInput {
			return nil, fmt.Errorf("%w; check for an unclosed bracket", errTooLong)
		}
		depth += recordjson.Depth(next)
	}
	return data, nil
}

// readLine returns a copy of the next line without its LF or CRLF, which the last line may lack.
func readLine(r *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		if len(line)+len(part) > command.MaxInput+2 {
			return nil, errTooLong
		}
		line = append(line, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err == io.EOF && len(line) > 0, err == nil:
			line = bytes.TrimSuffix(line, []byte("\n"))
			line = bytes.TrimSuffix(line, []byte("\r"))
			if len(line) > command.MaxInput {
				return nil, errTooLong
			}
			return line, nil
		}
		return nil, err
	}
}
