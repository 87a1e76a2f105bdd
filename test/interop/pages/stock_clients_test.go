//go:build cluster

package pages

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/skeinmq/skein/test/harness"
)

// breakPoints return how many bytes of the first record's event a client gets before its connection breaks.
var breakPoints = map[string]func(event string) int{
	"before a record":      func(string) int { return 0 },
	"within its data":      func(event string) int { return len(event) / 2 },
	"after its first line": func(event string) int { return strings.Index(event, "\n") + 1 },
	"within its last line": func(event string) int { return len(event) - 4 },
	beforeLastByte:         func(event string) int { return len(event) - 1 },
	"after a record":       func(event string) int { return len(event) },
}

const beforeLastByte = "before its last byte"

var printedOffset = regexp.MustCompile(`(?m)^offset \d+$`)

// TestStockClients opens a stream on a quiet key with each client, writes records, and breaks the
// connection. The client must get each record once.
func TestStockClients(t *testing.T) {
	harness.Need(t, "python3")
	project := newProject(t)
	harness.CopyInto(t, project, "testdata/stock_client.js")
	harness.CopyInto(t, project, "testdata/stock_client.py")
	python := harness.Install(t, "python3 -m pip install --target . -r requirements.txt", "testdata/requirements.txt")
	b := harness.Start(t, harness.Options{})

	node := func(name string) []string { return []string{"node", "stock_client.js", name} }
	var topics atomic.Int32
	for _, client := range []struct {
		name    string
		command []string
		// adoptsIDEarly means that it resumes after an event whose id line it has read. No framing can
		// protect it from a break between that line and the empty one that ends the event.
		adoptsIDEarly bool
	}{
		{"eventsource 2", node("eventsource-2"), true},
		{"eventsource 4", node("eventsource-4"), false},
		{"eventsource 5", node("eventsource-5"), false},
		{"fetch-event-source", node("@microsoft/fetch-event-source"), true},
		{"LaunchDarkly for Node", node("launchdarkly-eventsource"), false},
		{"LaunchDarkly for Python", []string{"PYTHONPATH=" + python, "python3", "stock_client.py"}, false},
	} {
		for where, breakPoint := range breakPoints {
			if client.adoptsIDEarly && where == beforeLastByte {
				continue
			}
			t.Run(client.name+"/"+where, func(t *testing.T) {
				t.Parallel()
				topic := fmt.Sprint("t", topics.Add(1))
				b.CreateTopic(t, topic, 1, "")
				proxy := startBreakingProxy(t, b, breakPoint)
				stream := proxy.url + "/v1/topic/" + topic + "/stream?key=ann"
				reader := start(t, client.name, project, slices.Concat(client.command, []string{stream})...)
				reader.Await("it connects", proxy.opened.Load)

				for range 3 {
					b.MustProduce(t, topic, "ann", `"`+strings.Repeat("x", 6000)+`"`)
				}
				close(proxy.written)
				reader.Await("it reconnects", proxy.reopened.Load)
				b.MustProduce(t, topic, "ann", `"last"`)
				reader.Await("it gets the last record", func() bool { return strings.Contains(reader.Output(), "offset 3\n") })

				got := printedOffset.FindAllString(reader.Output(), -1)
				if !slices.Equal(got, []string{"offset 0", "offset 1", "offset 2", "offset 3"}) {
					t.Errorf("got %q", got)
				}
			})
		}
	}
}

// breakingProxy breaks the first stream that passes through it, and leaves later ones alone.
type breakingProxy struct {
	url      string
	opened   atomic.Bool   // the broker has opened the first stream
	reopened atomic.Bool   // and another
	written  chan struct{} // closing it allows the break
}

func startBreakingProxy(t *testing.T, b *harness.Broker, breakPoint func(event string) int) *breakingProxy {
	target, err := url.Parse(b.URL(harness.AdminPort, ""))
	check(t, err)
	p := &breakingProxy{written: make(chan struct{})}
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ErrorLog = log.New(io.Discard, "", 0)
	forward.ModifyResponse = func(response *http.Response) error {
		if p.opened.Swap(true) {
			p.reopened.Store(true)
			return nil
		}
		events := bufio.NewReader(response.Body)
		opening := readEvent(events)
		select {
		case <-p.written:
		case <-t.Context().Done():
		}
		record := readEvent(events)
		for strings.HasSuffix(record, ":\n\n") { // a heartbeat
			record = readEvent(events)
		}
		response.Body.Close()
		response.Body = io.NopCloser(io.MultiReader(strings.NewReader(opening+record[:breakPoint(record)]), iotest.ErrReader(io.ErrUnexpectedEOF)))
		return nil
	}
	server := httptest.NewServer(forward)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// readEvent returns the text up to the next empty line, or up to an error.
func readEvent(stream *bufio.Reader) (event string) {
	for {
		line, err := stream.ReadString('\n')
		event += line
		if err != nil || line == "\n" {
			return event
		}
	}
}
