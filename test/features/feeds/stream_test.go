//go:build integration

package feeds

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// receiveWindow is how many bytes a broker can send to an HTTP/2 client that does not read. The
// simulated network buffers without limit, so only such a client can block a stream.
const receiveWindow = 32 << 10

// view is what the streams that can share a reader have in common.
type view struct {
	topic      *topic
	raw        bool
	partitions int // the first so many, or 0 for all
}

// request describes a stream.
type request struct {
	view
	filter       filter
	fromEarliest bool
	beatsOften   bool // every second; otherwise no heartbeat can hide a missed wake-up
	isHTTP2      bool
	token        string
}

func (r request) path() string {
	q := url.Values{"heartbeat": {"10m"}, "from": {"latest"}}
	if r.beatsOften {
		q.Set("heartbeat", "1s")
	}
	if r.fromEarliest {
		q.Set("from", "earliest")
	}
	if r.raw {
		q.Set("raw", "true")
	}
	for p := range r.partitions {
		q.Add("partition", strconv.Itoa(p))
	}
	if r.filter.key != nil {
		q.Set("key", r.filter.key.text)
	}
	for _, h := range r.filter.headers {
		q.Add("header", h.text)
	}
	return "/v1/topic/" + r.topic.name + "/stream?" + q.Encode()
}

func (v view) selectedPartitions() (list []int) {
	for p := range v.topic.logs {
		if v.partitions == 0 || p < v.partitions {
			list = append(list, p)
		}
	}
	return list
}

// event is a block of a stream that has an id: a record, a "skipped" event, a filtered stream's
// heartbeat, or the start of a connection.
type event struct {
	id        string
	name      string
	data      *eventData // nil if it has none
	isOpening bool
	serial    int64 // of the newest record that existed when it arrived
}

// eventData is shared by all events with the same bytes, because decoding is most of a client's cost.
type eventData struct {
	Topic     string
	Partition int
	Offset    int64
	content

	From, To int64
	Reason   string

	isVerified bool // content was compared with the model, and discarded
}

// stream is a client that resumes from its last id whenever its connection ends.
type stream struct {
	request
	w      *world
	number int
	close  context.CancelFunc

	// Only the test's goroutine uses these.
	progress
	isHindered bool // it need not keep up

	// The test's orders.
	isStalled       atomic.Bool
	readsOne        atomic.Bool // although it is stalled
	isSlow          atomic.Bool
	dropsAfter      atomic.Int32 // events, if positive
	dropsAtBeat     atomic.Bool
	expectsEviction atomic.Bool

	broker     atomic.Pointer[nodetest.Broker] // nil while it is not connected
	wasEvicted atomic.Bool                     // it has ended, and the broker rejects its token

	// Only run uses these.
	rng    *rand.Rand
	lastID string

	mu        sync.Mutex
	unchecked []event
}

func (s *stream) String() string {
	place := "no broker"
	if b := s.broker.Load(); b != nil {
		place = fmt.Sprint("broker ", b.Ordinal())
	}
	return fmt.Sprintf("stream %d at %s (%s)", s.number, place, s.path())
}

var (
	errDropped = errors.New("dropped by the client")
	errDenied  = errors.New("access denied")
	errNotOpen = errors.New("not opened")
)

// run reads from b, and later from any broker, until ctx ends or the stream is evicted.
func (s *stream) run(ctx context.Context, b *nodetest.Broker) {
	for ; ; b = s.w.anyBroker(s.rng) {
		err := s.connect(ctx, b)
		brokerHasLeft := !b.Running() || b.Ordinal() >= s.w.Size()
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errDenied) && s.expectsEviction.Load():
			s.wasEvicted.Store(true)
			return
		case errors.Is(err, errDropped):
		case errors.Is(err, errNotOpen), brokerHasLeft, s.expectsEviction.Load():
			time.Sleep(200 * time.Millisecond)
		default:
			s.w.report(fmt.Errorf("%v has ended at broker %d: %w", s, b.Ordinal(), err))
			return
		}
	}
}

// connect reads one connection to its end.
func (s *stream) connect(ctx context.Context, b *nodetest.Broker) error {
	transport := &http.Transport{
		DialContext: s.w.Dial,
		Protocols:   new(http.Protocols),
		HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: receiveWindow},
	}
	transport.Protocols.SetHTTP1(!s.isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(s.isHTTP2)
	conn, err := transport.NewClientConn(ctx, "http", b.ClientAddr)
	if err != nil {
		return fmt.Errorf("%w: %w", errNotOpen, err)
	}
	defer conn.Close()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, b.URL+s.path(), nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+s.token)
	if s.lastID != "" {
		req.Header.Set("Last-Event-ID", s.lastID)
	}
	resp, err := conn.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%w: %w", errNotOpen, err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
		defer s.broker.Store(nil)
		return s.read(ctx, b, resp.Body)
	case http.StatusUnauthorized, http.StatusForbidden:
		return errDenied
	case http.StatusServiceUnavailable, http.StatusMisdirectedRequest, http.StatusTooManyRequests:
		return errNotOpen
	default:
		problem, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("status %d: %s", resp.StatusCode, problem)
	}
}

// read parses events as a browser does, which ignores one that is incomplete.
func (s *stream) read(ctx context.Context, b *nodetest.Broker, body io.Reader) error {
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, 1<<20)
	e := event{isOpening: true}
	var data []byte
	var comment string
	for lines.Scan() {
		field, value, _ := bytes.Cut(lines.Bytes(), []byte(": "))
		switch string(field) {
		case "id":
			e.id = string(value)
		case "event":
			e.name = string(value)
		case "data":
			data = append(data, value...)
		case "":
			comment += string(value)
		}
		if len(lines.Bytes()) > 0 {
			continue
		}
		if e.id == "" && len(data) == 0 {
			continue
		}
		if err := s.receive(e, data); err != nil {
			return err
		}
		s.broker.Store(b)
		if err := s.followOrders(ctx, !e.isOpening && len(data) == 0); err != nil {
			return err
		}
		e = event{}
		data = data[:0]
	}
	return fmt.Errorf("end of the body, with the comments %q and the error %v", comment, lines.Err())
}

func (s *stream) receive(e event, data []byte) (err error) {
	if e.isOpening != (e.name == "position") {
		return fmt.Errorf("got the event %q; exactly the first must be a position", e.name)
	}
	if len(data) > 0 && !e.isOpening {
		if e.data, err = s.decode(data); err != nil {
			return err
		}
	}
	e.serial = s.w.serial.Load()
	s.lastID = e.id
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecked = append(s.unchecked, e)
	return nil
}

var hashSeed = maphash.MakeSeed()

type dataKey struct {
	hash uint64
	raw  bool
}

func (s *stream) decode(data []byte) (*eventData, error) {
	key := dataKey{maphash.Bytes(hashSeed, data), s.raw}
	s.w.decodedMu.Lock()
	defer s.w.decodedMu.Unlock()
	if s.w.decoded[key] == nil {
		d := new(eventData)
		if err := json.Unmarshal(data, d); err != nil {
			return nil, fmt.Errorf("data %.200q: %w", data, err)
		}
		s.w.decoded[key] = d
	}
	return s.w.decoded[key], nil
}

// followOrders runs after each event. It returns errDropped if the client must reconnect.
func (s *stream) followOrders(ctx context.Context, isHeartbeat bool) error {
	for s.isStalled.Load() && ctx.Err() == nil {
		if s.readsOne.Swap(false) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	if s.isSlow.Load() {
		time.Sleep(time.Duration(s.rng.IntN(20)) * time.Millisecond)
	}
	if isHeartbeat && s.dropsAtBeat.Swap(false) {
		return errDropped
	}
	if s.dropsAfter.Load() > 0 && s.dropsAfter.Add(-1) == 0 {
		return errDropped
	}
	return nil
}

func (s *stream) takeEvents() []event {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := s.unchecked
	s.unchecked = nil
	return events
}
