package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// File is a Source that reads one host per line, in ordinal order. Blank lines and '#' comments are
// ignored. The epoch (R4) comes from a "# epoch N" line, or else from the modification time.
//
// A partly written list would decommission brokers. A file is therefore used only after two polls
// found it unchanged, and a file that removes hosts must end with a line break.
type File struct {
	Path   string
	Every  time.Duration  // between two looks; default 250ms
	Logger zerolog.Logger // the zero Logger discards

	hosts atomic.Int64 // of the last list
}

// Run implements Source. What is wrong with the file is logged once; the last list stays.
func (f *File) Run(ctx context.Context, set func(Cluster)) {
	log := f.Logger.With().Str("component", "discovery").Str("file", f.Path).Logger()
	tick := time.Tick(cmp.Or(f.Every, 250*time.Millisecond))
	var last, read os.FileInfo // of the look before, and of the file that was read
	said := ""
	for first := true; ; first = false {
		info, err := os.Stat(f.Path)
		if err == nil && !same(info, read) && (first || same(info, last)) {
			var c Cluster
			var now os.FileInfo
			c, now, err = f.read()
			switch {
			case now == nil: // it cannot be read: the next look tries again
			case !same(now, info): // it was put in place just now: the next look tells whether it stays
				info, err = now, nil
			default:
				read = info
				if err == nil {
					f.hosts.Store(int64(len(c.Hosts)))
					set(c)
				}
			}
		}
		last = info
		switch {
		case err == nil:
			said = ""
		case err.Error() != said:
			said = err.Error()
			log.Error().Err(err).Msg("cannot use the brokers file; keeping the previous list")
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// same tells whether a file has not changed; a nil one is like no other.
func same(a, b os.FileInfo) bool {
	return a != nil && b != nil && os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

// Ask implements Source.
func (f *File) Ask(context.Context) (Cluster, error) {
	c, _, err := f.read()
	return c, err
}

// maxFile bounds the file: as many hosts as there may be, with the longest names.
const maxFile = token.MaxSize * 256

// read reads the file and its time from one and the same file. There is no info of one that cannot be read.
func (f *File) read() (Cluster, os.FileInfo, error) {
	file, err := os.Open(f.Path)
	if err != nil {
		return Cluster{}, nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	info, err := file.Stat()
	if err != nil {
		return Cluster{}, nil, err
	}
	b, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err != nil {
		return Cluster{}, nil, err
	}
	c, terminated, err := parseFile(b, info.ModTime())
	if err == nil && !terminated && len(c.Hosts) < int(f.hosts.Load()) {
		err = invalidFile("it may be truncated: a file that removes hosts must end with a line break")
	}
	return c, info, err
}

var (
	lineBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n")

	// epochComment matches comments that declare an epoch: any spelling followed by a number, and
	// the canonical spelling followed by anything, so that a mistyped number is reported.
	epochComment = regexp.MustCompile(`^(?:(?i:epoch)[ :=]*[-+]?\d|epoch(?: |$))`)
)

// parseFile is ParseFile, and also reports whether the text ends with a line break.
func parseFile(b []byte, modified time.Time) (c Cluster, terminated bool, err error) {
	if len(b) > maxFile {
		return Cluster{}, false, invalidFile("larger than %d bytes", maxFile)
	}
	if b, err = units.DecodeText(b); err != nil {
		return Cluster{}, false, invalidFile("%w", err)
	}
	text, n := lineBreaks.Replace(string(b)), 0
	for line := range strings.Lines(text) {
		n++
		if err := c.parseLine(line); err != nil {
			return Cluster{}, false, invalidFile("line %d: %w", n, err)
		}
	}
	c.modified = modified.UnixMilli()
	c.Epoch = cmp.Or(c.declared, c.modified)
	return c, strings.HasSuffix(text, "\n"), checkHosts(c.Hosts)
}

func (c *Cluster) parseLine(line string) error {
	const maxLine = 64 << 10
	if len(line) > maxLine {
		return fmt.Errorf("longer than %d bytes", maxLine)
	}
	host, comment, _ := strings.Cut(line, "#")
	if host = strings.TrimSpace(host); host != "" {
		c.Hosts = append(c.Hosts, host)
		return checkHost(host)
	}
	comment = strings.Join(strings.Fields(comment), " ")
	if !epochComment.MatchString(comment) {
		return nil
	}
	epoch, err := strconv.ParseInt(strings.TrimLeft(comment[len("epoch"):], " :="), 10, 64)
	if err != nil || epoch < 1 {
		return errors.New(`the epoch must be a positive integer, as in "# epoch 7"`)
	}
	c.declared = epoch
	return nil
}

func invalidFile(format string, args ...any) error {
	return fmt.Errorf("%w brokers file: %w", topology.ErrInvalid, fmt.Errorf(format, args...))
}
