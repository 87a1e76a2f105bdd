package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// StreamOptions are the options of [Client.Stream].
type StreamOptions struct {
	// From is "latest" (the default), "earliest", an age such as "15m", or a time in RFC 3339.
	From string
	// Key, unless nil, selects the records with this key. It must not be empty.
	Key []byte
	// Headers selects the records that have all of these headers.
	Headers []Header
	// Decode is as in [ConsumerConfig].
	Decode bool
}

// Stream returns an iterator over the records of all partitions of a topic, or over one key's feed. It
// uses no consumer group, works with a feed token, and each iteration starts again at o.From. It follows
// the topic until ctx is done, and then yields the context's error.
//
// After a lost connection, it resumes at any broker without a gap or a repeat. If the topic is deleted, it
// waits, and continues with the first record of a new one, except with [Config.PinTopics]. A permanent
// failure, such as a topic that is missing at the start, is yielded once and ends the iteration.
func (c *Client) Stream(ctx context.Context, topic string, o StreamOptions) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := checkTopic(topic); err != nil {
			yield(nil, err)
			return
		}
		if o.Key != nil && len(o.Key) == 0 {
			yield(nil, invalid("Stream: Key must be nil or not empty"))
			return
		}
		s := &eventStream{c: c, topic: topic, options: o, silence: stallAfter, yield: yield}
		if err := s.follow(ctx); err != nil {
			yield(nil, err)
		}
	}
}

// An eventStream is one iteration of Stream.
type eventStream struct {
	c       *Client
	topic   string
	options StreamOptions
	yield   func(*Record, error) bool

	lastID  string        // of the last complete event; empty before the first
	silence time.Duration // ends a connection; it grows while that does not help, because the broker may be slow
	retries backoff
	down    outage
	done    bool // yield has returned false
}

// follow connects again and again. It returns nil only once the stream is done.
func (s *eventStream) follow(ctx context.Context) error {
	log := s.c.importantLog().With("topic", s.topic)
	s.down.log = log
	s.retries.initial = 200 * time.Millisecond
	for {
		_, err := s.c.send(ctx, anySeed, s.request())
		isResuming := s.lastID != ""
		isReplaced := isResuming && reasonOf(err) == reasonTopicChanged
		mayPass := isTransient(err) || isResuming && (isFromProxy(err) || errors.Is(err, ErrUnknownTopic))
		switch {
		case s.done:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case isReplaced && s.c.cfg.PinTopics:
			return fmt.Errorf("client: stream %s: %w: %w", s.topic, ErrUnknownTopic, ErrTopicChanged)
		case isReplaced:
			log.Warn("the topic was replaced; the stream continues with its first record")
			s.lastID = ""
			s.options.From = "earliest" // any later start could miss what was written before this reconnect
			continue
		case err == nil: // the broker is stopping
		case mayPass:
			s.c.log.Info("a stream failed; will resume", "topic", s.topic, "error", err)
			s.down.failed(err)
		default:
			return fmt.Errorf("client: stream %s: %w", s.topic, err)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			s.silence = min(2*s.silence, s.c.cfg.RequestTimeout)
		}
		if err := s.retries.wait(ctx, err); err != nil {
			return err
		}
	}
}

func (s *eventStream) request() *call {
	o := s.options
	query := queryOf(map[string]string{
		"from": o.From, "key": string(o.Key), "lastEventId": s.lastID, "heartbeat": maxPollWait.String(),
	})
	if o.Decode {
		query.Set("decode", "true")
	} else {
		query.Set("raw", "true")
	}
	for _, h := range o.Headers {
		query.Add("header", h.Name+"="+string(h.Value))
	}
	return &call{
		method: http.MethodGet, path: "/v1/topic/" + url.PathEscape(s.topic) + "/stream", query: query,
		header:  http.Header{"Accept": {"text/event-stream, */*"}}, // not EventSource's, which turns errors into events
		timeout: s.silence, outlastsSlowLink: true, read: s.read,
	}
}

// read consumes a response. It returns the body only of a rejection.
func (s *eventStream) read(resp *http.Response) ([]byte, error) {
	if resp.StatusCode != http.StatusOK {
		return readBounded(resp, s.c.cfg.MaxAnswerBytes)
	}
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		return nil, errors.New("the response is not an event stream")
	}
	s.down.reset()
	return nil, s.readEvents(resp.Body)
}

// readEvents ignores an event that the end of body cuts off, so the next connection gets it again.
func (s *eventStream) readEvents(body io.Reader) error {
	limit := s.c.cfg.MaxAnswerBytes
	lines := bufio.NewScanner(body)
	lines.Buffer(nil, int(min(limit, 1<<30)))
	event := map[string]string{}
	for !s.done && lines.Scan() {
		if line := lines.Text(); line != "" {
			field, value, _ := strings.Cut(line, ": ")
			event[field] = value
			continue
		}
		if err := s.dispatch(event["event"], event["data"]); err != nil {
			return err
		}
		if id, ok := event["id"]; ok {
			s.lastID = id
		}
		clear(event)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("%w: an event exceeds MaxAnswerBytes (%d)", ErrTooLarge, limit)
	}
	return lines.Err()
}

func (s *eventStream) dispatch(name, data string) error {
	if name == "position" {
		return nil
	}
	if name != "" {
		s.c.importantLog().Warn("a stream reports a problem", "topic", s.topic, "event", name, "data", data)
		return nil
	}
	s.retries.reset()
	if data == "" { // a heartbeat
		return nil
	}

	var in decodedJSON
	if err := json.Unmarshal([]byte(data), &in); err != nil {
		return err
	}
	in.Text = in.Text || !s.options.Decode // with raw=true, no value is embedded
	record, err := in.record()
	if err != nil {
		return err
	}
	s.silence = stallAfter
	s.done = !s.yield(&record, nil)
	return nil
}
