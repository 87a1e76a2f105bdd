package consuming

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// A stream without a group reads a partition from this broker's disk while that has more of it, and then from whoever leads
// it: there a record can be read first. Where this broker has nothing of a partition it comes from its leader at once.

// freeStream is where a stream without a group stands.
type freeStream struct {
	st *stream

	mu      sync.Mutex
	id      streamID           // under mu
	scratch []byte             // under mu
	sources []topology.Ordinal // under mu: who is asked for each place of id
	running map[topology.Ordinal]*sourceLoop
	look    chan struct{} // holds one element when it is to be looked who is to be asked
}

// sourceLoop is the loop that asks one broker.
type sourceLoop struct {
	changed chan struct{} // holds one element when what it has to ask for has changed
}

// streamFree serves a stream without a group.
func (s *Service) streamFree(st *stream, r *http.Request, q *streamQuery) error {
	places, err := s.beginFree(r.Context(), &st.topic, q)
	if err != nil {
		return err
	}
	f := &freeStream{st: st, id: streamID{topic: topicMark(st.topic.ID), places: places}, running: map[topology.Ordinal]*sourceLoop{}, look: make(chan struct{}, 1)}
	f.sources = make([]topology.Ordinal, len(places))
	for i := range f.sources {
		f.sources[i] = s.self()
	}
	st.place = f
	s.metrics.streamEnded(st.run(r.Context(), f.loops))
	return nil
}

// self is the ordinal of this broker; 0 for one alone.
func (s *Service) self() topology.Ordinal {
	if s.cfg.Cluster == nil {
		return 0
	}
	return s.cfg.Cluster.Self
}

// beginFree finds out where a stream begins on each of its partitions.
func (s *Service) beginFree(ctx context.Context, t *topology.Topic, q *streamQuery) ([]streamPlace, error) {
	places := make([]streamPlace, 0, len(q.partitions))
	var open []topology.Partition
	for _, p := range q.partitions {
		if q.last != nil {
			if i, ok := q.last.place(p); ok {
				places = append(places, q.last.places[i])
				continue
			}
		}
		open = append(open, p)
	}
	for until := s.cfg.Now().Add(streamStart); len(open) > 0; {
		found, err := s.resolvePlaces(ctx, t, open, &q.from)
		if err == nil {
			places = append(places, found...)
			break
		}
		if !errors.Is(err, topology.ErrUnavailable) || s.cfg.Now().After(until) || !pause(ctx, streamPause) {
			return nil, fmt.Errorf("stream of %s: %w", t.Name, err)
		}
	}
	slices.SortFunc(places, func(a, b streamPlace) int { return int(a.partition) - int(b.partition) })
	return places, nil
}

// resolvePlaces asks whoever leads each of the partitions where from is. While nobody does, this broker tells what it knows.
func (s *Service) resolvePlaces(ctx context.Context, t *topology.Topic, list []topology.Partition, from *readQuery) ([]streamPlace, error) {
	byPeer := map[topology.Ordinal][]topology.Partition{}
	for _, p := range list {
		o, err := s.sourceOf(t, p)
		if err != nil {
			return nil, err
		}
		byPeer[o] = append(byPeer[o], p)
	}
	var out []streamPlace
	for o, part := range byPeer {
		if o != s.self() {
			places, err := s.resolveAt(ctx, o, t, part, from)
			if err != nil {
				return nil, err
			}
			out = append(out, places...)
			continue
		}
		for _, p := range part {
			at, err := s.place(ctx, t.Log(p), from)
			if err != nil {
				return nil, fmt.Errorf("partition %d: %w", p, err)
			}
			out = append(out, streamPlace{partition: p, next: at})
		}
	}
	return out, nil
}

// sourceOf is who is to be asked for the newest records of p.
func (s *Service) sourceOf(t *topology.Topic, p topology.Partition) (topology.Ordinal, error) {
	c := s.cfg.Cluster
	if c == nil {
		return 0, nil
	}
	leader, err := c.Leaders.Leader(t.PartitionToken(p))
	if err == nil && (leader == c.Self || slices.Contains(c.Peers.Live(), leader)) {
		return leader, nil
	}
	if s.cfg.Logs.Info(t.Log(p)).End > 0 {
		return c.Self, nil
	}
	return 0, fmt.Errorf("%w: nobody leads partition %d of topic %q now", topology.ErrUnavailable, p, t.Name)
}

// Parameters of the part of a stream that another broker asks for.
const (
	partResolve = "resolve" // only where the stream begins is asked for
	partAt      = "at"      // a streamID: where to read
)

func streamPath(t *topology.Topic) string { return "/v1/topic/" + t.Name + "/stream" }

// resolveAt has another broker resolve.
func (s *Service) resolveAt(ctx context.Context, peer topology.Ordinal, t *topology.Topic, list []topology.Partition, from *readQuery) ([]streamPlace, error) {
	v := url.Values{partResolve: {"true"}}
	for _, p := range list {
		v.Add("partition", strconv.Itoa(int(p)))
	}
	switch from.from {
	case fromStart:
		v.Set("from", "earliest")
	case fromOffset:
		v.Set("offset", strconv.FormatInt(int64(from.offset), 10))
	case fromTime:
		v.Set("time", strconv.FormatInt(from.time.UnixMilli(), 10))
	}
	a, err := s.send(ctx, peer, http.MethodGet, streamPath(t), v, "", nil, 0)
	if err != nil {
		return nil, err
	}
	if a.status != http.StatusOK {
		return nil, a.refusal()
	}
	id, err := parseStreamID(string(a.body))
	if err != nil || id.topic != topicMark(t.ID) || len(id.places) != len(list) {
		return nil, fmt.Errorf("answer of broker %d: it does not tell where the stream begins: %w", peer, topology.ErrUnavailable)
	}
	return id.places, nil
}

// loops asks all that have something for the stream, until ctx ends.
func (f *freeStream) loops(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTicker(streamLook)
	defer tick.Stop()
	for {
		for _, o := range f.assign() {
			l := &sourceLoop{changed: make(chan struct{}, 1)}
			f.mu.Lock()
			f.running[o] = l
			f.mu.Unlock()
			running.Go(func() { f.ask(ctx, o, l) })
		}
		select {
		case <-f.look:
		case <-tick.C:
			if !f.st.topicIs() {
				f.st.finish(endTopic)
			}
		case <-ctx.Done():
			return
		}
	}
}

// topicIs tells whether the topic still is.
func (st *stream) topicIs() bool {
	_, ok := st.s.cfg.Topics.ByID(st.topic.ID)
	return ok || st.topic.ID == topology.TopicsTopic.ID
}

// assign decides who is asked for each partition. It tells the loops whose part has changed, and returns the brokers that
// have none.
func (f *freeStream) assign() (start []topology.Ordinal) {
	s, t := f.st.s, &f.st.topic
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := map[topology.Ordinal]bool{}
	if len(f.running) == 0 {
		changed[s.self()] = true
	}
	for i := range f.id.places {
		p := &f.id.places[i]
		o := f.sources[i]
		if o == s.self() && s.cfg.Logs.Info(t.Log(p.partition)).HighWatermark > p.next {
			continue // this broker has more of it
		}
		if to, err := s.sourceOf(t, p.partition); err == nil && to != o {
			changed[o], changed[to] = true, true
			f.sources[i] = to
		}
	}
	for o := range changed {
		if l := f.running[o]; l != nil {
			poke(l.changed)
		} else {
			start = append(start, o)
		}
	}
	return start
}

// part is what one broker is asked for now.
func (f *freeStream) part(o topology.Ordinal) streamID {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := streamID{topic: f.id.topic}
	for i, src := range f.sources {
		if src == o {
			id.places = append(id.places, f.id.places[i])
		}
	}
	return id
}

// ask is the loop that asks one broker.
func (f *freeStream) ask(ctx context.Context, o topology.Ordinal, l *sourceLoop) {
	for turn := 0; ctx.Err() == nil; turn++ {
		var err error
		if o == f.st.s.self() {
			err = f.askHere(ctx, l, turn)
		} else {
			err = f.askPeer(ctx, o, l)
		}
		if err != nil {
			pause(ctx, streamPause)
		}
	}
}

// askHere hands over what this broker has, or waits for more.
func (f *freeStream) askHere(ctx context.Context, l *sourceLoop, turn int) error {
	s, t := f.st.s, &f.st.topic
	wake, stop := s.watches.watch(t.ID)
	defer stop()
	for {
		part := f.part(s.self())
		b, err := s.readPart(ctx, t, part.places, streamBatch, turn)
		if b != nil {
			f.st.deliver(ctx, b.b)
			putBuffer(b)
		}
		f.reached()
		if b != nil {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-wake:
		case <-l.changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// reached has the manager hand on to their leaders the partitions that this broker has no more of.
func (f *freeStream) reached() {
	if f.st.s.cfg.Cluster != nil {
		poke(f.look)
	}
}

// askPeer hands over what another broker has. It waits there for more, unless what it is to be asked for changes.
func (f *freeStream) askPeer(ctx context.Context, o topology.Ordinal, l *sourceLoop) error {
	s := f.st.s
	part := f.part(o)
	if len(part.places) == 0 {
		select {
		case <-l.changed:
		case <-ctx.Done():
		}
		return nil
	}
	asked, cancel := context.WithCancel(ctx)
	defer cancel()
	got := make(chan error, 1)
	var a relayed
	defer a.release()
	go func() {
		var err error
		v := url.Values{
			partAt: {part.String()}, "wait": {strconv.FormatInt(streamWait.Milliseconds(), 10)},
		}
		a, err = s.fetch(asked, o, http.MethodGet, streamPath(&f.st.topic), v, "", streamBatch, streamWait)
		got <- err
	}()
	select {
	case err := <-got:
		if err != nil {
			return err
		}
	case <-l.changed:
		cancel()
		<-got
		return nil
	case <-ctx.Done():
		cancel()
		<-got
		return nil
	}
	switch a.status {
	case http.StatusOK:
		if err := checkItems(a.body); err != nil {
			return err
		}
		f.st.deliver(ctx, a.body)
		return nil
	case http.StatusNoContent:
		return nil
	}
	return a.refusal()
}

// checkItems tells whether all of b is items.
func checkItems(b []byte) error {
	for len(b) > 0 {
		_, rest, err := nextItem(b)
		if err != nil {
			return err
		}
		b = rest
	}
	return nil
}

// take implements streamPlacer.
func (f *freeStream) take(it streamItem) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, ok := f.id.place(it.partition)
	if !ok || it.offset < f.id.places[i].next {
		return false
	}
	f.id.places[i].next = it.offset + 1
	return true
}

// moved implements streamPlacer.
func (f *freeStream) moved(p topology.Partition, next topology.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i, ok := f.id.place(p); ok {
		f.id.places[i].next = next
	}
}

// appendID implements streamPlacer.
func (f *freeStream) appendID(b []byte) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	b, f.scratch = f.id.append(b, f.scratch)
	return b
}
