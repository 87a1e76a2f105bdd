//go:build cluster

package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/skeinmq/skein/test/harness"
)

// wires are the connections of one member, which it can break off as a process does that is killed.
type wires struct {
	client *http.Client

	mu    sync.Mutex
	conns map[*wire]struct{}
}

type wire struct {
	net.Conn
	of *wires
}

func (w *wire) Close() error {
	w.of.mu.Lock()
	delete(w.of.conns, w)
	w.of.mu.Unlock()
	return w.Conn.Close()
}

// newWires makes connections of HTTP/1.1, or of HTTP/2 with prior knowledge.
func newWires(h2 bool) *wires {
	w := &wires{conns: map[*wire]struct{}{}}
	tr := &http.Transport{
		MaxIdleConnsPerHost: 4, DisableCompression: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			wire := &wire{c, w}
			w.mu.Lock()
			w.conns[wire] = struct{}{}
			w.mu.Unlock()
			return wire, nil
		},
	}
	if h2 {
		tr.Protocols = new(http.Protocols)
		tr.Protocols.SetUnencryptedHTTP2(true)
	}
	w.client = &http.Client{Transport: tr, Timeout: 8 * time.Second}
	return w
}

// cut ends all connections. What was not read yet makes the kernel reset them, as when a process dies.
func (w *wires) cut() {
	w.mu.Lock()
	list := make([]*wire, 0, len(w.conns))
	for c := range w.conns {
		list = append(list, c)
	}
	w.mu.Unlock()
	for _, c := range list {
		c.Close()
	}
	w.client.CloseIdleConnections()
}

// reply is an answer that was read to its end.
type reply struct {
	status int
	header http.Header
	body   []byte
}

// errBroken means that a member broke off while it waited for an answer, or read it.
var errBroken = errors.New("broken off by the member")

// ask sends a request. With breakAfter ≥ 0 the member dies once that many bytes of the answer are read.
func (w *wires) ask(b *harness.Broker, method, path string, q url.Values, body, accept string, breakAfter int) (reply, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	target := path
	if len(q) > 0 {
		target += "?" + q.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, method, b.URL(harness.ConsumePort, target), io.MultiReader(strings.NewReader(body)))
	if err != nil {
		return reply{}, err
	}
	req.ContentLength = int64(len(body))
	if body == "" {
		req.Body = http.NoBody
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	r, err := w.client.Do(req)
	if err != nil {
		return reply{}, err
	}
	defer r.Body.Close()
	if breakAfter >= 0 && r.StatusCode == http.StatusOK {
		io.CopyN(io.Discard, r.Body, int64(breakAfter))
		w.cut()
		return reply{}, errBroken
	}
	text, err := io.ReadAll(r.Body)
	return reply{r.StatusCode, r.Header, text}, err
}

// places find the partition of a token.
type places map[int64]int

func placesOf(b *harness.Broker, partitions []harness.LogInfo) places {
	at := places{}
	for _, l := range partitions {
		var token int64
		if _, err := fmt.Sscan(l.Token, &token); err == nil {
			at[token] = l.Partition
		}
	}
	return at
}

var (
	decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	decoding   sync.Mutex
)

// parseBinary reads the binary form (docs/internals/wire.md, 5.2.1).
func parseBinary(body []byte, at places) ([]harness.Span, error) {
	short := fmt.Errorf("an answer of %d bytes ends early", len(body))
	if len(body) < 2 {
		return nil, short
	}
	n := int(binary.BigEndian.Uint16(body))
	b := body[2:]
	var out []harness.Span
	for range n {
		if len(b) < 14 || len(b) < 14+int(b[13])+12 {
			return nil, short
		}
		partition, ok := at[int64(binary.BigEndian.Uint64(b))]
		if !ok {
			return nil, fmt.Errorf("a token %d that no partition has", int64(binary.BigEndian.Uint64(b)))
		}
		b = b[14+int(b[13]):]
		s := harness.Span{Partition: partition, First: int64(binary.BigEndian.Uint64(b))}
		length := int(binary.BigEndian.Uint32(b[8:]))
		if b = b[12:]; len(b) < length {
			return nil, short
		}
		decoding.Lock()
		payload, err := decoder.DecodeAll(b[:length], nil)
		decoding.Unlock()
		if err != nil {
			return nil, err
		}
		b = b[length:]
		for len(payload) > 0 {
			if len(payload) < 12 || len(payload) < 12+int(binary.BigEndian.Uint32(payload[8:])) {
				return nil, fmt.Errorf("a payload ends early")
			}
			end := 12 + int(binary.BigEndian.Uint32(payload[8:]))
			r, err := harness.ParseNumbered(payload[12:end])
			if err != nil {
				return nil, err
			}
			s.Records = append(s.Records, r)
			payload = payload[end:]
		}
		out = append(out, s)
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("%d bytes behind the last item", len(b))
	}
	return out, nil
}

const recordsType = "application/vnd.skein.records+json"

// parseRecords reads the records form.
func parseRecords(body []byte) ([]harness.Span, error) {
	var items []struct {
		Partition   int
		StartOffset int64
		Records     []struct {
			Offset int64
			Value  json.RawMessage
		}
	}
	if err := json.Unmarshal(body, &items); err != nil {
		return nil, fmt.Errorf("%w in %.200s", err, body)
	}
	var out []harness.Span
	for _, item := range items {
		if len(item.Records) == 0 {
			return nil, fmt.Errorf("an item without records")
		}
		s := harness.Span{Partition: item.Partition, First: item.Records[0].Offset}
		for i, r := range item.Records {
			if r.Offset != s.First+int64(i) {
				return nil, fmt.Errorf("%d@%d stands where %d was due", item.Partition, r.Offset, s.First+int64(i))
			}
			n, err := harness.ParseNumbered(r.Value)
			if err != nil {
				return nil, err
			}
			s.Records = append(s.Records, n)
		}
		out = append(out, s)
	}
	return out, nil
}

// parsePlain reads the form of application/json, whose items name a token and the values alone.
func parsePlain(body []byte, at places) ([]harness.Span, error) {
	var items []struct {
		Token       int64 `json:",string"`
		StartOffset int64 `json:",string"`
		Values      []json.RawMessage
	}
	if err := json.NewDecoder(bytes.NewReader(body)).Decode(&items); err != nil {
		return nil, fmt.Errorf("%w in %.200s", err, body)
	}
	var out []harness.Span
	for _, item := range items {
		partition, ok := at[item.Token]
		if !ok {
			return nil, fmt.Errorf("a token %d that no partition has", item.Token)
		}
		s := harness.Span{Partition: partition, First: item.StartOffset}
		for _, v := range item.Values {
			n, err := harness.ParseNumbered(v)
			if err != nil {
				return nil, err
			}
			s.Records = append(s.Records, n)
		}
		out = append(out, s)
	}
	return out, nil
}

// choose is one of several, at random.
func choose[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

// without are the spans of partitions that a header does not name as refused.
func without(all []harness.Span, refused []string) []harness.Span {
	return slices.DeleteFunc(slices.Clone(all), func(s harness.Span) bool {
		return slices.Contains(refused, fmt.Sprintf("%s/%d", topic, s.Partition))
	})
}
