package consumehttp

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// alphabetFile sends capital letters up to a position, and loads small ones.
type alphabetFile struct {
	sendsUpTo int64
	loadErr   error
}

const alphabet = "abcdefghijklmnopqrstuvwxyz"

func (f alphabetFile) SendFile(to syscall.RawConn, pos int64, n int) (sent int, err error) {
	letters := strings.ToUpper(alphabet[pos:max(pos, min(pos+int64(n), f.sendsUpTo))])
	controlErr := to.Control(func(fd uintptr) { sent, err = syscall.Write(int(fd), []byte(letters)) })
	return sent, errors.Join(err, controlErr)
}

func (f alphabetFile) Load(pos int64, n int, _ topology.Offset) ([]byte, error) {
	return []byte(alphabet[pos:][:n]), f.loadErr
}

// unverifiedFile can also be read without verification, as far as its content reaches.
type unverifiedFile struct {
	alphabetFile
	*strings.Reader
}

func TestFileRangesAreCopiedOnlyToClientsThatVerify(t *testing.T) {
	api := &API{cfg: Config{Fetcher: uncontended{}, WriteTimeout: time.Minute}}
	long := strings.Repeat(alphabet, len(copyBuffer{})/10) // several pieces
	for name, c := range map[string]struct {
		verify, content string
		size            int
		want            string
	}{
		"verifies":        {"client", long, len(long) - 1, long[1:]},
		"does not verify": {"", "012345", 4, "bcde"},
		"the read fails":  {"client", "01", 4, "bcde"},
	} {
		file := core.FileRange{File: unverifiedFile{Reader: strings.NewReader(c.content)}, Pos: 1, Len: c.size, At: 1}
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set(verifyHeader, c.verify)
		w := httptest.NewRecorder()
		_, err := api.WriteRecords(w, r, core.Payload{Parts: [][]byte{[]byte("<>")}, Files: core.FileRanges{file}})
		if got := w.Body.String(); err != nil || got != "<"+c.want+">" {
			t.Errorf("%s: got %.20q with %d bytes, want %.20q: %v", name, got, len(got), c.want, err)
		}
	}
}

type uncontended struct{ core.Fetcher }

func (uncontended) MemoryContended(core.Caller) bool { return false }

// serveOnSocket runs handler in the broker's own server, whose connections can send files.
func serveOnSocket(t *testing.T, handler http.HandlerFunc) (url string) {
	server, err := httpd.New(httpd.Config{Addr: "127.0.0.1:0", Handler: handler})
	if err == nil {
		err = server.Listen()
	}
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return "http://" + server.Addr()
}

func TestPayloadWithFileRanges(t *testing.T) {
	api := &API{cfg: Config{Fetcher: uncontended{}, WriteTimeout: time.Minute}}
	for want, file := range map[string]alphabetFile{
		"<ABCD,EF>": {sendsUpTo: 26},
		"<ABCd,ef>": {sendsUpTo: 3},
		"<ABC":      {sendsUpTo: 3, loadErr: errors.New("damaged")},
	} {
		var b core.Buffer
		add := func(prefix string, pos int64) {
			b.Bytes = append(b.Bytes, prefix...)
			b.AddBatch(&core.BatchRun{Stored: core.FileRange{File: file, Pos: pos, Len: 2}})
		}
		add("<", 0)
		add("", 2)
		mark := b.Mark()
		add("revoked", 20)
		b.Truncate(mark)
		add(",", 4)

		url := serveOnSocket(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = api.WriteRecords(w, r, core.Payload{Parts: [][]byte{append(b.Bytes, '>')}, Files: b.Files})
		})
		resp, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got, err := io.ReadAll(resp.Body); string(got) != want || (err == nil) != (file.loadErr == nil) {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
}
