package producing

import (
	"math"

	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// origin is what a lane signs the chunks with that it forwards: a producer id of its own, and per log a sequence that
// counts records. With them the leader knows a chunk again that comes twice. A chunk that was given up leaves a gap in the
// sequence, so the lane goes on in a new epoch then.
type origin struct {
	id     int64 // of lanes
	epoch  int16
	next   map[topology.LogID]int32
	broken bool // the next chunk begins a new epoch
}

// maxSequences bounds the logs of an epoch.
const maxSequences = 16 << 10

func newOrigin() origin {
	return origin{id: dedup.NewBrokerID(), next: map[topology.LogID]int32{}}
}

// sign writes into the batch of ch who sends it, and its sequence. Nobody else may read the batch meanwhile.
func (l *lane) sign(ch *chunk) {
	o := &l.origin
	seq := o.next[ch.place.log]
	if o.broken || len(o.next) > maxSequences || seq > math.MaxInt32-int32(ch.records) {
		o.renew()
		seq = 0
	}
	recordbatch.SetProducer(ch.sealed.Bytes, o.id, o.epoch, seq)
	o.next[ch.place.log] = seq + int32(ch.records)
	ch.signed = true
}

// unsign has the next epoch begin with the chunks of log in chunks: what comes before them was given up. None of them is
// stored, as the first is not and the others are taken only behind it.
func (l *lane) unsign(chunks []*chunk, log topology.LogID) {
	l.origin.broken = true
	for _, ch := range chunks {
		if ch.place.log == log {
			ch.signed = false
		}
	}
}

// renew begins an epoch.
func (o *origin) renew() {
	if o.epoch == math.MaxInt16 {
		*o = newOrigin()
		return
	}
	o.epoch++
	clear(o.next)
	o.broken = false
}
