package producing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// led is a partition of topicA that a broker of w leads.
func (w *testCluster) led(o topology.Ordinal) topology.Partition {
	for p := range topology.Partition(fixture.TopicA.Partitions) {
		if w.gens[w.find(fixture.TopicA.PartitionToken(p))].Generation.Leader == o {
			return p
		}
	}
	panic("no partition is led")
}

// ledNext is another partition that a broker leads.
func (w *testCluster) ledNext(o topology.Ordinal, after topology.Partition) topology.Partition {
	for p := after + 1; ; p = (p + 1) % topology.Partition(fixture.TopicA.Partitions) {
		if w.gens[w.find(fixture.TopicA.PartitionToken(p))].Generation.Leader == o {
			return p
		}
	}
}

// sequencedBatch is a sealed batch of a producer with one record for each value.
func sequencedBatch(p topology.Partition, c dedup.Batch, values ...string) *batch {
	var b recordbatch.Builder
	b.Reset(1000)
	for _, v := range values {
		b.Append(&recordbatch.Record{Timestamp: 1000, Value: []byte(v)})
	}
	buf := memory.NewBuffer()
	buf.Bytes = b.Seal(nil)
	recordbatch.SetProducer(buf.Bytes, c.ProducerID, c.Epoch, c.Sequence)
	at := destinationIn(&fixture.TopicA, p)
	return &batch{dest: &at, sealed: buf, records: len(values), sequenced: true}
}

// version is that of the range of start.
func (w *testCluster) version(start token.Token) topology.Version {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gens[w.find(start)].Generation.Version
}

func joined(pieces [][]byte) []byte { return bytes.Join(pieces, nil) }

// send has a broker take batches and waits for the answer.
func (n *testBroker) send(t *testing.T, batches ...*batch) []batchResult {
	t.Helper()
	responses := make(chan []byte, 2)
	if err := n.co.Receive(joined(encodeForward(batches, n.w.version(batches[0].dest.start))), func(a []byte) { responses <- a }); err != nil {
		t.Fatal(err)
	}
	results, err := decodeResults(<-responses)
	if err != nil || len(results) != len(batches) {
		t.Fatalf("%v, %v", results, err)
	}
	return results
}

func codes(results []batchResult) string {
	var s []string
	for _, r := range results {
		s = append(s, fmt.Sprint(r.code, "@", r.base))
	}
	return strings.Join(s, " ")
}

// What a leader answers to forwarded batches (docs/internals/producing.md: only a sequence that is remembered exactly is a duplicate;
// an older unknown one is an error, a gap is rejected).
func TestLeaderKnowsBatchesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p, other := w.nodes[0], w.led(0), w.led(1)
		at := func(epoch int16, seq int32, values ...string) *batch {
			return sequencedBatch(p, dedup.Batch{ProducerID: 9, Epoch: epoch, Sequence: seq}, values...)
		}
		again := func(c *batch) *batch { c.inDoubt = true; return c }
		n.send(t, again(at(0, 0, "makes the leader scan its log")))
		synctest.Wait()
		for _, c := range []struct {
			name string
			send []*batch
			want string
		}{
			{"two chunks", []*batch{at(0, 0, "a", "b"), at(0, 2, "c")}, "0@0 0@2"},
			{"both again", []*batch{again(at(0, 0, "a", "b")), again(at(0, 2, "c"))}, "1@0 1@2"},
			{"an old one and a new one", []*batch{again(at(0, 2, "c")), at(0, 3, "d")}, "1@2 0@3"},
			{"twice in one frame", []*batch{at(0, 4, "e"), again(at(0, 4, "e")), at(0, 5, "f")}, "0@4 5@0 6@0"},
			{"a gap", []*batch{at(0, 7, "x")}, "7@0"},
			{"and what follows waits", []*batch{at(0, 7, "x"), at(0, 5, "f")}, "7@0 6@0"},
			{"the gap is filled", []*batch{at(0, 5, "f"), at(0, 6, "g"), at(0, 7, "h")}, "0@5 0@6 0@7"},
			{"as many records, but not the same", []*batch{again(at(0, 6, "g", "h"))}, "8@0"},
			{"the very first", []*batch{again(at(0, 0, "a", "b"))}, "1@0"},
			{"a new epoch begins anew", []*batch{at(1, 0, "i")}, "0@8"},
			{"the old epoch is over", []*batch{at(0, 8, "x")}, "8@0"},
			{"another leads the second", []*batch{at(1, 1, "x"), sequencedBatch(other, dedup.Batch{ProducerID: 9}, "x")}, "2@0 2@0"},
		} {
			if got := codes(n.send(t, c.send...)); got != c.want {
				t.Errorf("%s: answered %s, want %s", c.name, got, c.want)
			}
		}
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}) {
			t.Errorf("stored %v", got)
		}
	})
}

// A process that has just started knows the batches of producers again from the tail of the log: what may be stored waits
// until that is read, what is new does not.
func TestProducersAreReadBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(0)
		for i := range int32(8) {
			w.nodes[0].send(t, sequencedBatch(p, dedup.Batch{ProducerID: 9, Sequence: i}, fmt.Sprint(i)))
		}
		w.nodes[0].stop()
		w.nodes[0] = w.start(0)
		n := w.nodes[0]
		again := sequencedBatch(p, dedup.Batch{ProducerID: 9, Sequence: 7}, "7")
		again.inDoubt = true
		if got := codes(n.send(t, again, sequencedBatch(p, dedup.Batch{ProducerID: 9, Sequence: 8}, "8"))); got != "6@0 6@0" {
			t.Errorf("at first: %s", got)
		}
		synctest.Wait()
		if got := codes(n.send(t, again, sequencedBatch(p, dedup.Batch{ProducerID: 9, Sequence: 8}, "8"))); got != "1@7 0@8" {
			t.Errorf("once read: %s", got)
		}
		if got := codes(n.send(t, sequencedBatch(w.ledNext(0, p), dedup.Batch{ProducerID: 9, Sequence: 100}, "x"))); got != "0@0" {
			t.Errorf("in another log: %s", got)
		}
	})
}

// A range that cannot be written holds up nobody but itself.
func TestBlockedPipelineIsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n := w.nodes[0]
		blocked, free, forwarded := w.led(0), w.led(1), w.led(2)
		w.seal(w.find(fixture.TopicA.PartitionToken(blocked)))
		began := time.Now()
		held := n.put(blocked, "held")
		for range 3 {
			for _, p := range []topology.Partition{free, forwarded} {
				if err := n.put(p, "x")(); err != nil {
					t.Error(err)
				}
			}
		}
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("the others took %s", took)
		}
		if err := held(); !errors.Is(err, topology.ErrUnavailable) || isUnknown(err) || time.Since(began) != 4*time.Second {
			t.Errorf("the held one: %v after %s", err, time.Since(began))
		}
	})
}

// 503 says that nothing was written, 504 that something may have been: the two are kept apart by whether an attempt was
// lost.
func TestHeldOutcomes(t *testing.T) {
	for _, c := range []struct {
		name    string
		fault   forwardFault
		unknown bool
	}{
		{"the leader cannot be reached", forwardUnsent, false},
		{"frames are lost", forwardLost, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t, 3, 1)
				defer w.end()
				w.forwardFault = func(_, _ topology.Ordinal) forwardFault { return c.fault }
				began := time.Now()
				err := w.nodes[0].put(w.led(1), "x")()
				if isUnknown(err) != c.unknown || !errors.Is(err, topology.ErrUnavailable) || !strings.Contains(err.Error(), "the range leader, broker 1, is not responding") {
					t.Errorf("%v", err)
				}
				if took := time.Since(began); took < 4*time.Second || took > 4*time.Second+minAttemptTime {
					t.Errorf("took %s", took)
				}
			})
		})
	}
}

// What the replicas cannot take for now is tried again; what they never take is rejected in time (503).
func TestUnavailableIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		left := 3
		w.appendFault = func(topology.Ordinal) appendFault {
			if left--; left >= 0 {
				return appendUnable
			}
			return appendFine
		}
		for _, n := range w.nodes[:2] { // here and at the leader
			left = 3
			if err := n.put(w.led(0), "x")(); err != nil {
				t.Errorf("broker %d: %v", n.self, err)
			}
			left = 1 << 30
			began := time.Now()
			err := n.put(w.led(0), "y")()
			if !errors.Is(err, topology.ErrUnavailable) || isUnknown(err) || time.Since(began) < 4*time.Second {
				t.Errorf("broker %d: %v after %s", n.self, err, time.Since(began))
			}
		}
	})
}

// A batch that is released twice would be written into while it is read: that must not pass unseen.
func TestReleaseOnce(t *testing.T) {
	c := runCoalescer(t, CoalescerConfig{}).Coalescer
	b := memory.NewBuffer()
	b.Bytes = append(b.Bytes[:0], "batch"...)
	c.lent.lend(b)
	if !b.Shared() {
		t.Error("lent and not shared")
	}
	c.Release(b.Bytes)
	if b.Shared() {
		t.Error("released and shared")
	}
	defer func() {
		if recover() == nil {
			t.Error("released twice, and nothing happened")
		}
	}()
	c.Release(b.Bytes)
}

// A leader that hangs holds up nothing once another one has taken over.
func TestHungLeaderIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(1)
		i := w.find(fixture.TopicA.PartitionToken(p))
		w.forwardFault = func(_, to topology.Ordinal) forwardFault {
			if to == 1 {
				return forwardHangs
			}
			return forwardFine
		}
		time.AfterFunc(time.Second, func() { w.seal(i) })
		time.AfterFunc(1100*time.Millisecond, func() { w.open(i, 2) })
		began := time.Now()
		if err := w.nodes[0].put(p, "x")(); err != nil || time.Since(began) > 1200*time.Millisecond {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// A generation that closes while a group commit is written: the group commit goes on in the next one, here or at another broker, before
// what came later; nothing is written twice.
func TestLeaderChangesInMidRound(t *testing.T) {
	for next := range topology.Ordinal(3) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, uint64(next))
			defer w.end()
			p := w.led(0)
			i := w.find(fixture.TopicA.PartitionToken(p))
			closing := true
			w.appendFault = func(topology.Ordinal) appendFault {
				if closing {
					closing = false
					w.gens[i].Sealed = true
					w.change()
					time.AfterFunc(80*time.Millisecond, func() { w.open(i, next) })
				}
				return appendFine
			}
			var waits []func() error
			for k := range 5 {
				waits = append(waits, w.nodes[0].put(p, fmt.Sprint(k)))
				time.Sleep(10 * time.Millisecond)
			}
			for k, wait := range waits {
				if err := wait(); err != nil {
					t.Errorf("record %d: %v", k, err)
				}
			}
			if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"0", "1", "2", "3", "4"}) {
				t.Errorf("next leader %d: stored %v", next, got)
			}
		})
	}
}

// A broker takes from others only what its pool allows, and gives it back.
func TestReceivedBatchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		others := fillPool(t, n.co.leaderBatches)
		if got := codes(n.send(t, sequencedBatch(p, dedup.Batch{ProducerID: 3}, "x"))); got != "3@0" {
			t.Errorf("past the limit: %s", got)
		}
		others.release()
		if got := codes(n.send(t, sequencedBatch(p, dedup.Batch{ProducerID: 3}, "x"))); got != "0@0" {
			t.Errorf("within the limit: %s", got)
		}
		n.stop()
		if got := codes(n.send(t, sequencedBatch(p, dedup.Batch{ProducerID: 3, Sequence: 1}, "x"))); got != "4@0" {
			t.Errorf("shut down: %s", got)
		}
	})
}

// T2, T3: a leader that does not know the topic of a batch asks for it; one that was deleted is rejected.
func TestUnknownTopicIsLearnt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		known := false
		n.co.cfg.Known = func(uuid.UUID) bool { return known }
		if got := codes(n.send(t, sequencedBatch(p, dedup.Batch{ProducerID: 3}, "x"))); got != "9@0" {
			t.Errorf("nobody to ask: %s", got)
		}
		var response error
		n.co.cfg.Learn = func(_ context.Context, id uuid.UUID, name string) error {
			if id != fixture.TopicA.ID || name != "a" {
				t.Errorf("asked for %s %s", id, name)
			}
			time.Sleep(time.Second)
			known = response == nil
			return response
		}
		for _, c := range []struct {
			err  error
			want string
		}{
			{topology.ErrUnknownTopic, "9@0"},
			{errors.New("nobody answers"), "10@0"},
			{nil, "0@0"},
		} {
			response = c.err
			if got := codes(n.send(t, sequencedBatch(p, dedup.Batch{ProducerID: 3}, "x"))); got != c.want {
				t.Errorf("%v: answered %s, want %s", c.err, got, c.want)
			}
		}
	})
}

// Internal logs are written by their leader only: nothing is held, forwarded or written again.
func TestInternalLogsStayLocal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n := w.nodes[0]
		appendTo := func(p topology.Partition) error {
			began := time.Now()
			_, err := n.co.Append(t.Context(), fixture.TopicA.Log(p).Positions(), fixture.TopicA.PartitionToken(p), []recordbatch.Record{{Value: []byte("x")}})
			if took := time.Since(began); took > 50*time.Millisecond {
				t.Errorf("took %s", took)
			}
			return err
		}
		if err := appendTo(w.led(0)); err != nil {
			t.Error(err)
		}
		if err := appendTo(w.led(1)); !errors.Is(err, topology.ErrNotLeader) {
			t.Errorf("led elsewhere: %v", err)
		}
		w.appendFault = func(topology.Ordinal) appendFault { return appendClosed }
		if err := appendTo(w.led(0)); !errors.Is(err, topology.ErrGenerationClosed) || !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("closed meanwhile: %v", err)
		}
		w.appendFault = nil
		if err := appendTo(w.led(0)); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("between generations: %v", err)
		}
	})
}

// Records without a key go to partitions that this broker leads, and elsewhere only when it leads none.
func TestKeylessGoElsewhereWhenNothingIsLed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n := w.nodes[0]
		put := func() topology.Ordinal {
			wr := &write{requests: 1, records: []recordbatch.Record{{Value: []byte("x")}}, bytes: 100}
			if err := n.co.putKeyless(wr, &fixture.TopicA); err != nil {
				t.Fatal(err)
			}
			<-wr.span.done()
			if err := wr.span.err(); err != nil {
				t.Error(err)
			}
			return w.gens[w.find(wr.start)].Generation.Leader
		}
		for range 30 {
			if leader := put(); leader != 0 {
				t.Fatalf("went to broker %d", leader)
			}
		}
		w.open(w.find(fixture.TopicA.PartitionToken(w.led(0))), 1)
		seen := map[topology.Ordinal]bool{}
		for range 30 {
			seen[put()] = true
		}
		if seen[0] || !seen[1] || !seen[2] {
			t.Errorf("went to %v", seen)
		}
	})
}

func TestPipelinesAreTheRanges(t *testing.T) { // R2
	for n := range 25 {
		co, err := newTestCoalescer(CoalescerConfig{Replicator: fixture.Replicate(fixture.NewStore()), Router: &fixture.Router{}, Size: n + 1})
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range token.Ranges(n + 1) {
			for _, tok := range []token.Token{r.Start, r.Start + 1, r.End - 1} {
				if got := slices.Index(co.pipelines.Load().all, co.pipeline(tok)); got != i {
					t.Errorf("of %d: token %d is in lane %d, want %d", n+1, tok, got, i)
				}
			}
		}
	}
}

func FuzzForwardFrame(f *testing.F) {
	one := sequencedBatch(3, dedup.Batch{ProducerID: 77, Epoch: 2, Sequence: 5}, "a", "b")
	two := sequencedBatch(4, dedup.Batch{ProducerID: 77, Epoch: 2, Sequence: 0}, strings.Repeat("x", 300))
	two.inDoubt = true
	f.Add(joined(encodeForward([]*batch{one, two, one}, 7)))
	f.Add(joined(encodeForward(nil, 0)))
	f.Add([]byte{1, 0, 0, 0, 1, 255, 255, 255, 255, 0})
	f.Fuzz(func(t *testing.T, frame []byte) {
		received, encodings, err := decodeForward(frame)
		if err != nil {
			if !errors.Is(err, errFrame) {
				t.Errorf("%v", err)
			}
			return
		}
		var version topology.Version
		for i, rb := range received {
			rb.sealed = &memory.Buffer{Bytes: encodings[i]}
			version = rb.sentFor
		}
		twice, again, err := decodeForward(joined(encodeForward(received, version)))
		if err != nil || len(twice) != len(received) {
			t.Fatalf("encoded again: %d chunks, %v", len(twice), err)
		}
		for i, b := range twice {
			a := received[i]
			if a.dest.log != b.dest.log || a.dest.start != b.dest.start || a.inDoubt != b.inDoubt || a.bytes != b.bytes || a.sentFor != b.sentFor || !bytes.Equal(encodings[i], again[i]) {
				t.Fatalf("chunk %d: %+v, encoded again %+v", i, a, b)
			}
		}
	})
}

func FuzzForwardResponse(f *testing.F) {
	f.Add(encodeResults([]batchResult{{codeWritten, 7, 2}, {codeGap, 0, 0}}))
	f.Add([]byte{2, 255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, response []byte) {
		results, err := decodeResults(response)
		if err == nil && !bytes.Equal(encodeResults(results)[1:], response[1:]) {
			t.Errorf("%x encodes as %x", response, encodeResults(results))
		}
	})
}

func FuzzKeyedFrame(f *testing.F) {
	seed := &partitionGroup{w: write{
		destination: destinationIn(&fixture.TopicA, 5),
		mark:        &dedup.Mark{Key: dedup.Digest{1}, Request: dedup.Digest{2}, Time: 1234},
		records: []recordbatch.Record{
			{Key: []byte("k"), Value: []byte("v"), Timestamp: core.NoTimestamp},
			{Timestamp: 5, Headers: []recordbatch.RecordHeader{{Key: "h", Value: []byte("x")}}},
		},
	}}
	f.Add(encodeGroup(seed))
	f.Add(appendIdempotentResult(nil, idempotentResult{base: 7, version: 2, time: 1234, duplicate: true}, codeWritten))
	unlimited := func(int64) error { return nil }
	f.Fuzz(func(t *testing.T, frame []byte) {
		decodeResultAt(frame, 0, 1)
		g, err := decodeGroup(frame, unlimited)
		if err != nil {
			return
		}
		decodedAgain, err := decodeGroup(encodeGroup(g), unlimited)
		if err != nil {
			t.Fatalf("%+v, encoded again: %v", g, err)
		}
		kw, again := &g.w, &decodedAgain.w
		if len(again.records) != len(kw.records) || again.destination != kw.destination || again.mark.Key != kw.mark.Key {
			t.Fatalf("%+v, encoded again %+v", kw, again)
		}
		for i := range kw.records {
			a, b := &kw.records[i], &again.records[i]
			if !bytes.Equal(a.Key, b.Key) || !bytes.Equal(a.Value, b.Value) || a.Timestamp != b.Timestamp || len(a.Headers) != len(b.Headers) {
				t.Fatalf("record %d: %+v, encoded again %+v", i, a, b)
			}
		}
	})
}
