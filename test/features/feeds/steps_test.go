//go:build integration

package feeds

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// overflow is more than a broker keeps for a stream that does not read, and its client's window.
const overflow = 1800 << 10

// Steps of the clients

func (w *world) randomView(t *topic) view {
	return pick(w.rng, []view{{topic: t}, {topic: t}, {topic: t, raw: true}, {topic: t, partitions: 2}})
}

// crowd opens streams of a view until the home broker has enough to share a reader.
func (w *world) crowd(v view) {
	home := w.homeBroker()
	present := len(w.streamsWhere(func(s *stream) bool { return s.view == v && s.broker.Load() == home }))
	w.amidWrites(v.topic, func() {
		for range sharingStreams + w.rng.IntN(3) - min(present, sharingStreams) {
			w.open(w.randomRequest(v), home)
		}
	})
	w.awaitDelivery(eventually)
}

// thinOut closes random streams of a view until so many remain.
func (w *world) thinOut(v view, remaining int) {
	streams := w.streamsWhere(func(s *stream) bool { return s.view == v })
	w.rng.Shuffle(len(streams), func(i, j int) { streams[i], streams[j] = streams[j], streams[i] })
	w.amidWrites(v.topic, func() { w.closeStreams(streams[min(remaining, len(streams)):]) })
}

// crossThreshold makes a broker start and stop sharing a reader, twice.
func crossThreshold(w *world, t *topic) {
	v := w.randomView(t)
	for range 2 {
		w.crowd(v)
		w.thinOut(v, w.rng.IntN(sharingStreams))
		w.awaitDelivery(promptly)
	}
}

// dropConnections makes half of the streams resume from a record's id or a heartbeat's.
func dropConnections(w *world, t *topic) {
	w.crowd(w.randomView(t))
	for _, s := range w.streams {
		switch w.rng.IntN(4) {
		case 0:
			s.dropsAfter.Store(1 + w.rng.Int32N(4))
		case 1:
			s.dropsAtBeat.Store(true)
		}
	}
	for range 3 {
		w.amidWrites(t, func() {})
		time.Sleep(1100 * time.Millisecond)
	}
}

// readHistory buries the keys under those of other users, and reads them from the start at every
// broker. The second round finds the filters that the first has left.
func readHistory(w *world, t *topic) {
	for range 2 {
		for range 4 {
			resume := w.pauseWrites()
			records := make([]*record, 150)
			partition := w.rng.IntN(len(t.logs))
			for i := range records {
				records[i] = w.newRecord(w.rng, t, partition, 0)
				if w.rng.IntN(100) > 0 {
					records[i].key = fmt.Sprint("user", records[i].serial)
				}
			}
			w.produce(t, records)
			resume()
		}
		var opened []*stream
		for _, b := range w.reachable() {
			r := w.randomRequest(w.randomView(t))
			r.filter = filter{key: new(pick(w.rng, keyFilters))}
			r.fromEarliest = true
			opened = append(opened, w.open(r, b))
		}
		w.settle()
		w.closeStreams(opened)
	}
}

// openVictims adds three streams to a crowd, and waits until they have joined it. A flood for the
// first also reaches the second, which has no filter.
func (w *world) openVictims(t *topic, user string) (victims []*stream) {
	v := w.randomView(t)
	w.crowd(v)
	for i := range 3 {
		r := w.randomRequest(v)
		for r.filter.isEmpty() || r.filter.selectsNothing() {
			r.filter = randomFilter(w.rng)
		}
		if i == 1 {
			r.filter = filter{}
		}
		r.token = w.tokens[user]
		r.fromEarliest = false
		r.beatsOften = true
		r.isHTTP2 = user == t.name || r.isHTTP2 // a quota also blocks HTTP/1.1
		victims = append(victims, w.open(r, w.homeBroker()))
	}
	w.settle()
	return victims
}

// whileStalled calls during while three streams do not read. Then they catch up slowly, and some reconnect.
func (w *world) whileStalled(t *topic, bytes int, during func(victims []*stream)) (victims []*stream) {
	victims = w.openVictims(t, t.name)
	for _, s := range victims {
		s.isHindered = true
		s.isStalled.Store(true)
	}
	w.flood(victims[0], bytes)
	w.amidWrites(t, func() {})
	w.awaitDelivery(promptly)
	during(victims)

	for _, s := range victims {
		s.dropsAfter.Store(pick(w.rng, []int32{0, 0, 1 + w.rng.Int32N(20)}))
		s.isSlow.Store(true)
		s.isStalled.Store(false)
	}
	for range 3 {
		w.amidWrites(t, func() {})
	}
	for _, s := range victims {
		s.isHindered = false
		s.isSlow.Store(false)
	}
	w.settle()
	w.closeStreams(victims)
	return victims
}

// stallBriefly lets events wait for streams while their heartbeats become due. Which of the two a
// broker then sends first is a matter of chance, so it happens several times.
func stallBriefly(w *world, t *topic) {
	const bytes = 2 * receiveWindow
	w.whileStalled(t, bytes, func(victims []*stream) {
		for range 4 {
			time.Sleep(1100 * time.Millisecond)
			setStalled(victims, false)
			time.Sleep(50 * time.Millisecond)
			setStalled(victims, true)
			w.flood(victims[0], bytes)
		}
	})
}

func setStalled(streams []*stream, isStalled bool) {
	for _, s := range streams {
		s.isStalled.Store(isStalled)
	}
}

func stall(w *world, t *topic) {
	w.whileStalled(t, overflow, func(victims []*stream) { w.awaitLeave(victims[0]) })
}

// throttle gives three streams a quota that they exceed by far.
func throttle(w *world, t *topic) {
	victims := w.openVictims(t, guestOf(t))
	w.setQuota(t, 20<<10)
	for _, s := range victims {
		s.isHindered = true
		s.dropsAtBeat.Store(w.rng.IntN(2) == 0)
	}
	w.flood(victims[0], overflow)
	w.awaitDelivery(promptly)
	resume := w.pauseWrites()
	hasKeptUp := victims[0].checkCaughtUp() == nil
	resume()
	if hasKeptUp {
		w.t.Fatalf("the quota has not slowed %v", victims[0])
	}
	time.Sleep(2 * time.Second)
	w.setQuota(t, 0)
	w.amidWrites(t, func() {})
	for _, s := range victims {
		s.isHindered = false
	}
	w.awaitDelivery(time.Minute) // they first finish the pause that they have begun
	w.closeStreams(victims)
}

// Steps of the topics

// addPartitions uses the Kafka protocol for a compacted topic, which only that may grow.
func (w *world) addPartitions(t *topic, total int) {
	if !t.isCompacted {
		w.do("PATCH /v1/topics/"+t.name, fmt.Sprintf(`{"partitions":%d}`, total))
		return
	}
	client := w.kafka()
	defer client.Close()
	grown, err := kadm.NewClient(client).UpdatePartitions(w.t.Context(), total, t.name)
	w.must(errors.Join(err, grown.Error()))
}

func grow(w *world, t *topic) {
	w.whileStalled(t, 100<<10, func([]*stream) {
		partitions := len(t.logs) + 1 + w.rng.IntN(2)
		w.addPartitions(t, partitions)
		resume := w.pauseWrites()
		t.growTo(partitions)
		resume()
		w.crowd(view{topic: t}) // they start with more partitions than the others have noticed
		w.amidWrites(t, func() {})
		w.awaitDelivery(eventually)
	})
}

// transact aborts one transaction and commits another. One of them outlasts a broker.
func transact(w *world, t *topic) {
	interrupted := w.rng.IntN(2)
	for i, outcome := range []recordState{aborted, committed} {
		x := w.begin(t)
		w.amidWrites(t, x.write)
		w.crowd(w.randomView(t))
		if i == interrupted {
			failOver(w, t)
		}
		x.write()
		w.awaitDelivery(eventually)
		w.amidWrites(t, func() { x.end(outcome) })
		w.settle()
	}
}

// expire lets retention overtake stalled streams.
func expire(w *world, t *topic) {
	victims := w.whileStalled(t, overflow, func([]*stream) {
		ends := w.currentEnds(t)
		w.configure(t, `"retentionMs":1000`)
		w.await(time.Minute, func() error {
			w.noteStarts(t)
			defer w.pauseWrites()()
			for p, log := range t.logs {
				if log.start < ends[p] {
					return fmt.Errorf("retention has reached %d/%d, but not %d", p, log.start, ends[p])
				}
			}
			return nil
		})
		w.configure(t, `"retentionMs":null`)
		time.Sleep(time.Second)
		w.noteStarts(t)
	})
	if victims[0].skips == 0 {
		w.t.Fatalf("retention has not overtaken %v", victims[0])
	}
}

// noteStarts tells the model what the brokers have removed.
func (w *world) noteStarts(t *topic) {
	defer w.pauseWrites()()
	for _, url := range w.reachableURLs() {
		info := nodetest.Decode[core.TopicInfo](w.t, w.api.At(url).Want(200, "GET /v1/topics/"+t.name, "", asAdmin...))
		for p, log := range info.Logs {
			t.logs[p].start = max(t.logs[p].start, int64(log.Start))
		}
	}
}

// deleteRecords deletes all records of a topic with the Kafka protocol.
func (w *world) deleteRecords(t *topic) {
	defer w.pauseWrites()()
	var ends kadm.Offsets
	for p, log := range t.logs {
		log.start = max(log.start, log.stableEnd())
		ends.AddOffset(t.name, int32(p), log.start, -1)
	}
	client := w.kafka()
	defer client.Close()
	w.await(eventually, func() error {
		deleted, err := kadm.NewClient(client).DeleteRecords(w.t.Context(), ends)
		return errors.Join(err, deleted.Error())
	})
}

// compact lets compaction remove records that stalled streams have not read.
func compact(w *world, _ *topic) {
	t := w.topics[slices.IndexFunc(w.topics, func(t *topic) bool { return t.isCompacted })]
	w.whileStalled(t, overflow, func([]*stream) {
		const removed = "skein_compaction_removed_records_total"
		before := w.homeBroker().Metric(removed)
		w.configure(t, `"minCompactionLagMs":1000,"segmentMs":1000`)
		nodetest.Await(w.t, "compaction", func() bool {
			time.Sleep(time.Second)
			return w.homeBroker().Metric(removed) > before
		})
		w.configure(t, `"minCompactionLagMs":"1d","segmentMs":null`)
		time.Sleep(time.Second)
		w.awaitDelivery(promptly) // the other streams have had all records
		defer w.pauseWrites()()
		for _, log := range t.logs {
			log.markSuperseded()
		}
	})
}

// Steps of the brokers

// failOver kills a broker or shuts it down, and starts it again.
func failOver(w *world, t *topic) {
	i := w.rng.IntN(w.Size())
	stop := pick(w.rng, []func(int){w.Kill, w.Kill, w.Stop})
	if w.Size() == 1 {
		stop(i)
	} else {
		if i == int(w.home.Load()) {
			w.home.Store(int32((i + 1) % w.Size()))
		}
		w.amidWrites(t, func() { stop(i) })
		w.amidWrites(t, func() {})
		w.awaitDelivery(eventually)
	}
	w.Start(i)
	w.amidWrites(t, w.AwaitSettled)
}

func failOverUnderCrowd(w *world, t *topic) {
	w.whileStalled(t, 100<<10, func([]*stream) { failOver(w, t) })
}

// isolate cuts the home broker off while records are written and deleted, so that its shared readers
// fall behind the start of the logs.
func isolate(w *world, t *topic) {
	if w.Size() == 1 {
		w.whileStalled(t, 200<<10, func([]*stream) { w.deleteRecords(t) })
		return
	}
	w.crowd(w.randomView(t))
	w.settle()
	home := w.homeBroker()
	resume := w.pauseWrites()
	w.isolated.Store(home)
	w.Isolate(home.Ordinal())
	resume()
	for _, s := range w.streams {
		s.isHindered = s.broker.Load() == home
	}
	time.Sleep(3 * time.Second) // a write that is forwarded to it would wait for a timeout
	w.amidWrites(t, func() {})
	w.awaitDelivery(eventually)
	w.deleteRecords(t)

	w.amidWrites(t, w.Network.Heal)
	w.delayPeers()
	w.AwaitSettled()
	w.isolated.Store(nil)
	for _, s := range w.streams {
		s.isHindered = false
	}
}

// scale adds brokers to a cluster of up to three, and otherwise removes some. The last one gets a crowd.
func scale(w *world, t *topic) {
	size := 3
	if w.Size() == 3 {
		size = 4 + w.rng.IntN(2)
	}
	w.crowd(w.randomView(t))
	w.home.Store(min(w.home.Load(), int32(size-1)))
	w.amidWrites(t, func() { w.Scale(size) })
	w.delayPeers()
	w.AwaitSettled()
	w.home.Store(int32(size - 1))
	w.crowd(w.randomView(t))
}
