package discovery_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/discovery"
)

func TestParseFile(t *testing.T) {
	changed := time.UnixMilli(1234)
	for _, tc := range []struct {
		name, text string
		epoch      int64
		hosts      []string
		fault      string
	}{
		{"hosts", "a\nb\n", 1234, []string{"a", "b"}, ""},
		{"comments, spaces, carriage returns", "# the brokers\r\n\r\n  a # the first\r\n\tb\r\n#epoch 7\r\n", 7, []string{"a", "b"}, ""},
		{"a comment that begins alike", "a\n# epochs are fine\n", 1234, []string{"a"}, ""},
		{"an epoch that is none", "a\n# epoch last\n", 0, nil, "line 2: the epoch"},
		{"a negative epoch", "# epoch -1\na\n", 0, nil, "line 1: the epoch"},
		{"capitalized epoch", "# Epoch 7\na\n", 7, []string{"a"}, ""},
		{"epoch with colon", "# epoch: 7\na\n", 7, []string{"a"}, ""},
		{"epoch with equals sign", "# EPOCH=7\na\n", 7, []string{"a"}, ""},
		{"prose about the epoch", "# Epoch is the file time\na\n", 1234, []string{"a"}, ""},
		{"byte order mark", "\xef\xbb\xbf# epoch 7\na\n", 7, []string{"a"}, ""},
		{"CR line breaks", "a # first\rb\r", 1234, []string{"a", "b"}, ""},
		{"UTF-16", "\xff\xfea\x00\r\x00\n\x00b\x00", 1234, []string{"a", "b"}, ""},
		{"UTF-16 without byte order mark", "a\x00\n\x00", 0, nil, "line 1"},
		{"a port", "a\nb:9250\n", 0, nil, `line 2: "b:9250" has a port`},
		{"two in a line", "a b\n", 0, nil, "line 1"},
		{"a last line without end", "a\nb", 1234, []string{"a", "b"}, ""},
		{"a part of an address", "10.0.0.1\n10.0.\n", 0, nil, `line 2: "10.0." is neither`},
		{"an address with a mistake", "10.0.0.1\n10.0.0.256\n", 0, nil, `line 2: "10.0.0.256" is neither`},
		{"nothing", "# nobody\n", 0, nil, "the list is empty"},
		{"one twice", "a\nb\na\n", 0, nil, "a is both entry 0 and entry 2"},
		{"a long line", strings.Repeat("a", 1<<17) + "\n", 0, nil, "line 1: longer than"},
	} {
		c, err := discovery.ParseFile([]byte(tc.text), changed)
		switch {
		case tc.fault != "" && (err == nil || !strings.Contains(err.Error(), tc.fault)):
			t.Errorf("%s: %v, want %q", tc.name, err, tc.fault)
		case tc.fault == "" && (err != nil || c.Epoch != tc.epoch || !slices.Equal(c.Hosts, tc.hosts)):
			t.Errorf("%s: %+v, %v", tc.name, c, err)
		}
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add([]byte("# epoch 3\na\nb # c\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := discovery.ParseFile(b, time.UnixMilli(1))
		if err != nil {
			return
		}
		again, err := discovery.ParseFile([]byte(strings.Join(c.Hosts, "\n")+"\n"), time.UnixMilli(c.Epoch))
		if err != nil || again.Epoch != c.Epoch || !slices.Equal(again.Hosts, c.Hosts) {
			t.Errorf("%q is %+v, and that is %+v, %v", b, c, again, err)
		}
	})
}

// The source tells each file that is put in place, and says once what is wrong with one.
func TestFileIsFollowed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "brokers")
	var log bytes.Buffer
	source := &discovery.File{Path: path, Every: time.Millisecond, Logger: zerolog.New(&log)}
	seen, done := make(chan discovery.Cluster), make(chan struct{})
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer close(done)
		source.Run(ctx, func(c discovery.Cluster) { seen <- c })
	}()
	for epoch, text := range []string{"a", "a\nb", "a\nb:1", "a\nb\nc"} {
		next := path + ".next"
		if err := os.WriteFile(next, []byte(text+"\n# epoch "+string(rune('1'+epoch))+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(next, path); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(text, ":") {
			time.Sleep(20 * time.Millisecond) // many looks; one that comes later is found by the next file
			continue
		}
		if c := <-seen; c.Epoch != int64(epoch+1) || len(c.Hosts) != strings.Count(text, "\n")+1 {
			t.Errorf("%q is %+v", text, c)
		}
	}
	if c, err := source.Ask(ctx); err != nil || c.Epoch != 4 || len(c.Hosts) != 3 {
		t.Errorf("asked at once it is %+v, %v", c, err)
	}
	stop()
	<-done
	if n := strings.Count(log.String(), "has a port"); n > 1 {
		t.Errorf("a fault is logged %d times:\n%s", n, log.String())
	}
}

// A file that is written where it stands is seen half written. It does not count then: brokers would leave the cluster for it.
func TestHalfAFileDoesNotCount(t *testing.T) {
	path := filepath.Join(t.TempDir(), "brokers")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		write("# epoch 1\na\nb\nc") // as many write files
		ctx, stop := context.WithCancel(t.Context())
		go (&discovery.File{Path: path, Every: 250 * time.Millisecond}).Run(ctx, func(c discovery.Cluster) { sizes = append(sizes, len(c.Hosts)) })
		time.Sleep(1100 * time.Millisecond)
		write("# epoch 2\na\n")
		time.Sleep(250 * time.Millisecond) // one look
		write("# epoch 2\na\nb\nc\nd")
		time.Sleep(time.Second)
		write("# epoch 3\na\nb") // and no more, as the disk is full
		time.Sleep(time.Second)
		write("# epoch 3\na\nb\n")
		time.Sleep(time.Second)
		write("\xff\xfea\x00\n\x00") // the last byte of UTF-16 text is not the line break
		time.Sleep(time.Second)
		stop()
		synctest.Wait()
		if !slices.Equal(sizes, []int{3, 4, 2, 1}) {
			t.Errorf("the lists told had %v brokers, want 3, 4, 2 and 1", sizes)
		}
	})
}
