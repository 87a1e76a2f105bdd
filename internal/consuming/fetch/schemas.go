package fetch

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// ApplySchemas replaces the key and the value of run[i] with JSON, if the response's encoding asks
// for that. The caller passes the records of a run in order, and appends the run before it starts
// another. If ApplySchemas returns false, the response ends before the record.
//
// A missing schema counts as a lack of memory: a response with records ends, and one without frees
// everything and starts again. Budget.Run loads the schema in between.
func (w *Scratch) ApplySchemas(topic string, run []recordbatch.Record, i int) bool {
	return w.out.newDecoder == nil || w.applySchemas(topic, run, i)
}

func (w *Scratch) applySchemas(topic string, run []recordbatch.Record, i int) bool {
	mem := w.out.mem
	if mem.decoder == nil {
		mem.decoder = w.out.newDecoder()
	}
	if mem.Starved() || w.undecoded >= maxExpanded {
		return false
	}
	if !mem.decoder.Ready(topic, run[i:]) {
		mem.lacked, mem.lacksSchemas = 1, true
		return false
	}
	if i == 0 {
		w.json, w.out.Decoded = w.json[:0], w.out.Decoded[:0]
	}
	var d core.DecodedRecord
	key, keyOK := w.applySchema(&run[i], core.RecordKey, &d.Key)
	value, valueOK := w.applySchema(&run[i], core.RecordValue, &d.Value)
	if !keyOK || !valueOK {
		return false
	}
	run[i].Key, run[i].Value = key, value
	w.out.Decoded = append(w.out.Decoded, d)
	return true
}

func (w *Scratch) applySchema(r *recordbatch.Record, part core.RecordPart, d *core.Decoded) (_ []byte, ok bool) {
	start, peak := len(w.json), 0
	w.json, *d, ok = w.out.mem.decoder.Decode(w.json, r, part, func(bytes int) bool {
		// Earlier records of the run keep the smaller arrays that json has outgrown.
		peak, w.jsonBytes = bytes, max(w.jsonBytes, 5*start+bytes)
		return w.Reserve(0, 0)
	})
	if !d.IsJSON() {
		w.undecoded += peak
		return part.Of(r), ok
	}
	return w.json[start:len(w.json):len(w.json)], ok
}
