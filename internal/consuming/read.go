package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// batchType is the form of a read that hands out chunks as they are stored, back to back (docs/formats.md, "Chunk").
const batchType = "application/vnd.skein.recordbatch"

// handleRead serves reads of a partition without a group. They need no lease: what was read once stays (P8).
func (s *Service) handleRead(w http.ResponseWriter, r *http.Request) {
	err := s.serveRead(w, r)
	switch {
	case err == nil:
	case r.Context().Err() != nil:
		httpd.Refuse(w, http.StatusServiceUnavailable, "the client is gone") // nobody reads it
	default:
		rejectReader(w, err)
	}
}

func (s *Service) serveRead(w http.ResponseWriter, r *http.Request) error {
	t, err := s.findTopic(r.Context(), r.PathValue("topic"))
	if err != nil {
		return err
	}
	values, err := parseQuery(r)
	if err != nil {
		return err
	}
	if err := identifyTopic(w.Header(), values, &t); err != nil {
		return err
	}
	p, err := parsePartition(r.PathValue("partition"), &t)
	if err != nil {
		return err
	}
	q, err := parseRead(values, &s.cfg)
	if err != nil {
		return err
	}
	log := t.Log(p)
	if sent, err := s.readElsewhere(w, r, &t, p, &q); sent || err != nil {
		return err
	}
	from, err := s.place(r.Context(), log, &q)
	var out *data.OutOfRange
	if errors.As(err, &out) && q.offset > out.End && !s.leads(t, p) {
		// Whoever leads may have more; that is the only one to know that there is none.
		err = fmt.Errorf("%w: its leader does not answer, and this broker knows of no record from offset %d on", topology.ErrUnavailable, out.End)
	}
	if err != nil {
		return fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	if err := s.waitFor(r.Context(), log, from, q.wait); err != nil {
		return err
	}
	if q.wait > 0 { // long enough for the topic to be deleted, and another to get its name
		if now, err := s.findTopic(r.Context(), t.Name); err != nil {
			return err
		} else if now.ID != t.ID {
			return fmt.Errorf("%w: %q was deleted while the read waited; there is another of that name now", topology.ErrUnknownTopic, t.Name)
		}
	}
	page, err := s.readPage(r.Context(), &t, p, from, &q, firstType(r.Header.Get("Accept")))
	if err != nil {
		return fmt.Errorf("read %s/%d at %d: %w", t.Name, p, from, err)
	}
	defer putBuffer(page.buffer)
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	for _, d := range page.damaged {
		h.Add(damagedHeader, fmt.Sprintf("%s/%d:%d-%d", t.Name, p, d.From, d.To))
	}
	h.Set(nextHeader, strconv.FormatInt(int64(page.next), 10))
	_ = s.writeAnswer(w, r, page) // a client that is gone is no error of ours
	return nil
}

// followerLag is more than a healthy follower needs to learn of a new high watermark.
const followerLag = time.Second

// needsLeader reports whether a follower could miss an acknowledged record at the start of a read.
func needsLeader(info data.LogInfo, q *readQuery) bool {
	switch {
	case info.HighWatermark <= info.Start, q.from == fromLast, q.from == fromTime:
		return true
	case q.from == fromOffset:
		return q.offset > info.HighWatermark || q.offset == info.HighWatermark && q.wait < followerLag
	}
	return false
}

// readElsewhere proxies a read to the leader if this broker is not a replica or may be behind, and
// reports whether it did. Without a live leader, this broker serves what it has.
func (s *Service) readElsewhere(w http.ResponseWriter, r *http.Request, t *topology.Topic, p topology.Partition, q *readQuery) (sent bool, _ error) {
	c := s.cfg.Cluster
	if c == nil || fromPeer(r.Context()) {
		return false, nil
	}
	info := s.cfg.Logs.Info(t.Log(p))
	replica := c.Leaders.Copies(t.PartitionToken(p))
	if replica && !needsLeader(info, q) {
		return false, nil
	}
	leader, err := c.Leaders.Leader(t.PartitionToken(p))
	if err != nil || leader == c.Self || !slices.Contains(c.Peers.Live(), leader) {
		return false, nil
	}
	query := r.URL.Query()
	query.Set(topicIDParam, t.ID.String()) // the leader may know a newer topic of this name
	a, err := s.fetch(r.Context(), leader, http.MethodGet, r.URL.Path, query, r.Header.Get("Accept"), q.maxBytes, q.wait)
	if errors.Is(err, topology.ErrUnavailable) && replica && info.End > 0 && q.from != fromOffset {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	defer a.release()
	h := w.Header()
	for _, name := range []string{"Cache-Control", nextHeader, topicIDHeader, damagedHeader, "Retry-After", httpd.ReasonHeader} {
		if v := a.header.Values(name); len(v) > 0 {
			h[http.CanonicalHeaderKey(name)] = v
		}
	}
	if a.status == http.StatusOK {
		_ = s.writeAnswer(w, r, &a) // a client that is gone is no error of ours
		return true, nil
	}
	h.Set("Content-Type", a.contentType)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body)
	return true, nil
}

// nextHeader is the offset to go on at.
const nextHeader = "Skein-Next-Offset"

// findTopic finds a topic by the segment of a path.
func (s *Service) findTopic(ctx context.Context, topic string) (topology.Topic, error) {
	if err := topology.CheckTopicName(topic, true); err != nil {
		return topology.Topic{}, err
	}
	t, ok := s.cfg.Topics.Lookup(topic)
	if !ok && topic == topology.TopicsTopic.Name {
		t, ok = topology.TopicsTopic, true
	}
	if finder, is := s.cfg.Topics.(TopicFinder); !ok && is {
		return finder.Find(ctx, topic)
	} else if !ok {
		return topology.Topic{}, fmt.Errorf("%w: %q", topology.ErrUnknownTopic, topic)
	}
	return t, nil
}

// parsePartition parses the number of a partition of t.
func parsePartition(text string, t *topology.Topic) (topology.Partition, error) {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil || int(n) >= t.Partitions {
		return 0, fmt.Errorf("%w partition: %q; topic %q has 0 to %d", topology.ErrInvalid, text, t.Name, t.Partitions-1)
	}
	return topology.Partition(n), nil
}

// localWriteWait is how long a read waits for this broker to store an acknowledged record.
const localWriteWait = forwardGrace / 2

// place returns the offset at which a read begins, or *data.OutOfRange. The end of the log is in range.
//
// Two followers form a quorum, so a producer can have its receipt before the leader's own write
// finishes. place waits for that write if the read may begin in it.
func (s *Service) place(ctx context.Context, log topology.LogID, q *readQuery) (topology.Offset, error) {
	acked := s.cfg.Logs.HighWatermark(log)
	needed := acked
	switch q.from {
	case fromOffset:
		needed = min(acked-1, q.offset) + 1
	case fromStart:
		needed = min(acked, 1)
	}
	if err := s.waitFor(ctx, log, needed-1, localWriteWait); err != nil {
		return 0, err
	}
	info := s.cfg.Logs.Info(log)
	if q.from == fromOffset && info.HighWatermark < needed && q.offset <= acked {
		return 0, fmt.Errorf("%w: this broker has not stored offset %d yet", topology.ErrUnavailable, needed-1)
	}
	switch q.from {
	case fromOffset:
		if q.offset < info.Start || q.offset > info.HighWatermark {
			return 0, fmt.Errorf("offset %d: %w", q.offset, &data.OutOfRange{Start: info.Start, End: info.HighWatermark})
		}
		return q.offset, nil
	case fromTime:
		at, err := s.cfg.Logs.OffsetForTime(log, q.time)
		return min(at, info.HighWatermark), err
	case fromLast:
		return max(info.Start, info.HighWatermark-topology.Offset(min(q.last, int64(info.HighWatermark)))), nil
	}
	return info.Start, nil
}

// readPage reads from an offset up to the limits of q or the high watermark. The caller must release
// the buffer of the page.
func (s *Service) readPage(ctx context.Context, t *topology.Topic, partition topology.Partition, from topology.Offset, q *readQuery, contentType string) (p *page, err error) {
	queueErr := s.memory.run(ctx, func(mem *reservation) bool {
		p = &page{buffer: getBuffer(), contentType: contentType, topic: t, partition: partition, next: from}
		err = s.fillPage(ctx, p, q, mem)
		starved := mem.lacked > 0 && p.count == 0
		if starved || err != nil {
			putBuffer(p.buffer)
			p = nil // or a queued read would keep the buffer alive
		}
		return !starved
	})
	return p, cmp.Or(queueErr, err)
}

func (s *Service) fillPage(ctx context.Context, p *page, q *readQuery, mem *reservation) error {
	work := p.begin(mem)
	defer putScratch(work)
	log := p.topic.Log(p.partition)
	bytes, records := s.memory.responseBytes(q.maxBytes), q.maxRecords
	p.info = s.cfg.Logs.Info(log)
	for records > 0 && bytes > 0 && p.next < p.info.HighWatermark {
		before := p.next
		if err := s.readPiece(ctx, p, log, work, &bytes, &records); err != nil {
			return err
		}
		if p.full || p.next == before {
			return nil
		}
	}
	return nil
}

// readPiece reads once, and sets p.full when what it read does not all fit.
func (s *Service) readPiece(ctx context.Context, p *page, log topology.LogID, work *scratch, bytes, records *int) error {
	turn := farTurn{of: s.turnsFar}
	if err := turn.begin(ctx, len(p.b) >= farBytes); err != nil {
		return err
	}
	defer turn.end()
	r, err := s.readInto(ctx, work, p.topic, p.partition, p.next, min(*bytes, pieceBytes), &turn)
	if (errors.Is(err, errGap) || errors.Is(err, errNoMemory)) && p.count > 0 {
		p.full = true // the next read tells
		return nil
	}
	if err != nil {
		return err
	}
	p.damaged = append(p.damaged, r.Damaged...)
	for i := range r.Chunks {
		if p.full = !p.take(&r.Chunks[i], work, bytes, records); p.full {
			if r.remote {
				s.positions.reader.kept.keep(log, p.next, r.Chunks[i:])
			}
			return nil
		}
	}
	p.next = max(p.next, r.Next)
	return nil
}

// page is the answer to a read: a form for writeAnswer.
type page struct {
	*buffer
	contentType string // batchType; anything else means JSON
	topic       *topology.Topic
	partition   topology.Partition
	info        data.LogInfo
	next        topology.Offset // where to go on
	damaged     []data.OffsetRange
	count       int // records
	full        bool
}

// take adds the records of a batch from p.next on and reports whether all of them fit. The first
// record of a page is limited only by memory.
func (p *page) take(c *data.Chunk, work *scratch, bytes, records *int) bool {
	if p.contentType == batchType {
		if p.count > 0 && (int(c.Header.Records) > *records || len(c.Bytes) > *bytes) || !work.reserve(len(c.Bytes), len(c.Bytes)) {
			return false
		}
		p.b = append(p.b, c.Bytes...)
		p.count += int(c.Header.Records)
		*records -= int(c.Header.Records)
		*bytes -= len(c.Bytes)
		p.next = c.Header.Next()
		return true
	}
	list, err := work.decode(c)
	if errors.Is(err, errNoMemory) {
		return false
	}
	if err != nil {
		p.damaged = append(p.damaged, data.OffsetRange{From: max(p.next, c.Header.BaseOffset), To: c.Header.Next()})
		p.next = c.Header.Next()
		return true
	}
	for i := range list {
		r := &list[i]
		if r.Offset < p.next {
			continue
		}
		cost := r.Bytes() + recordOverhead
		if p.count > 0 && (*records <= 0 || cost > *bytes) || !work.reserveRecords(list[i:i+1]) {
			return false
		}
		if p.count > 0 {
			p.b = append(p.b, ',')
		}
		p.b = appendRecord(p.b, r)
		p.count++
		*records--
		*bytes -= cost
		p.next = r.Offset + 1
	}
	return true
}

// finish makes the records an object:
//
//	{"topic","partition","start","highWatermark","next","damaged":[{"from","to"}],"records":[…]}
func (p *page) finish() (string, [][]byte) {
	if p.contentType == batchType {
		return batchType, [][]byte{p.b}
	}
	h := make([]byte, 0, 256)
	h = append(h, `{"topic":`...)
	h = appendString(h, []byte(p.topic.Name))
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"partition", int64(p.partition)}, {"start", int64(p.info.Start)}, {"highWatermark", int64(p.info.HighWatermark)}, {"next", int64(p.next)},
	} {
		h = append(h, `,"`...)
		h = append(h, f.name...)
		h = append(h, `":`...)
		h = strconv.AppendInt(h, f.value, 10)
	}
	h = append(h, `,"damaged":[`...)
	for i, d := range p.damaged {
		if i > 0 {
			h = append(h, ',')
		}
		h = fmt.Appendf(h, `{"from":%d,"to":%d}`, d.From, d.To)
	}
	h = append(h, `],"records":[`...)
	p.b = append(p.b, "]}\n"...)
	return "application/json", [][]byte{h, p.b}
}

// waitFor returns when log has a record at from, or wait is over, or the server drains. Only the end of ctx is an error.
func (s *Service) waitFor(ctx context.Context, log topology.LogID, from topology.Offset, wait time.Duration) error {
	if wait <= 0 || s.cfg.Logs.Info(log).HighWatermark > from {
		return nil
	}
	wake, stop := s.readers.wait(log)
	defer stop()
	t := time.NewTimer(wait)
	defer t.Stop()
	for s.cfg.Logs.Info(log).HighWatermark <= from {
		select {
		case <-wake:
		case <-t.C:
			return nil
		case <-httpd.Draining(ctx):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// readers are the reads without a group that wait for records.
type readers struct {
	waiting atomic.Int64 // so that an advance looks for them only when there are some
	mu      sync.Mutex
	byLog   map[topology.LogID]map[chan struct{}]struct{} // under mu
}

// wait gives a channel that gets an element when log advances, until stop is called.
func (r *readers) wait(log topology.LogID) (wake <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	r.waiting.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byLog == nil {
		r.byLog = map[topology.LogID]map[chan struct{}]struct{}{}
	}
	if r.byLog[log] == nil {
		r.byLog[log] = map[chan struct{}]struct{}{}
	}
	r.byLog[log][c] = struct{}{}
	return c, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.byLog[log], c)
		if len(r.byLog[log]) == 0 {
			delete(r.byLog, log)
		}
		r.waiting.Add(-1)
	}
}

func (r *readers) advanced(log topology.LogID) {
	if r.waiting.Load() == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.byLog[log] {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// logDamage says once for a group and range that records are skipped.
func (s *Service) logDamage(group, topic string, p topology.Partition, r data.OffsetRange) {
	key := strings.Join([]string{group, topic, fmt.Sprintf("%d:%d-%d", p, r.From, r.To)}, "\x00")
	if !s.damage.first(key) {
		return
	}
	s.metrics.damaged(int64(r.To - r.From))
	s.log.Error().Str("group", group).Str("topic", topic).Int32("partition", int32(p)).Int64("from", int64(r.From)).
		Int64("to", int64(r.To)).Msg("damaged records are skipped: they are not delivered to the group")
}

// once remembers what was said already, up to a bound; then it forgets all.
type once struct {
	mu   sync.Mutex
	said map[string]struct{} // under mu
}

const onceMost = 10_000

func (o *once) first(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.said[key]; ok {
		return false
	}
	if o.said == nil || len(o.said) >= onceMost {
		o.said = map[string]struct{}{}
	}
	o.said[key] = struct{}{}
	return true
}
