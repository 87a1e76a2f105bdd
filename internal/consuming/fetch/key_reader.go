package fetch

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// A keyReader reads for one response that needs only the records of some keys:
//
//  1. If no filter covers its offset, it reads from there and adds the keys to KeyFilters. Readers that
//     arrive at the same offset meanwhile wait for it, but only briefly.
//  2. It skips the stretches whose filters lack its keys. To its caller they look like compacted offsets.
//  3. It reads any other stretch as usual, and the caller selects the records.
//
// Step 1 uses Reader.Read, so filters also cover archived records and those of other replicas, and
// never the offsets at which a read would wait for a transaction. Step 3 may decode the same batches
// again. In exchange, a filter does not depend on what a response had space for, or on its client.
//
// Reading only the key's own partition was rejected, because producers may choose any partition.
type keyReader struct {
	rd     *Reader
	work   *Scratch
	wanted []uint64 // hashes of terms, of which a stretch must have one

	terms search.RecordTerms
	found []keyTerm // scratch
}

// hashSeed differs between processes, so that producers cannot choose keys that collide.
var hashSeed = maphash.MakeSeed()

// Hashes of terms that no key has, because those begin with "=".
var (
	// damagedTerm makes every reader visit the offsets that a read reports as skipped.
	damagedTerm = maphash.String(hashSeed, "damaged")
	// schemaTerm marks a key that names a schema. Once it is decoded, it can match anything.
	schemaTerm = maphash.String(hashSeed, "schema")
)

// keyReadCost is about the most that one read by key decompresses. Each counts as at least that much, so a
// response ends after 32 of them; see Scratch.Exhausted.
const keyReadCost = maxExpanded / 32

// newKeyReader returns nil without keys. decodes means that keys are compared after their schemas are applied.
func (rd *Reader) newKeyReader(work *Scratch, keys []string, decodes bool) *keyReader {
	if len(keys) == 0 {
		return nil
	}
	k := &keyReader{rd: rd, work: work, wanted: []uint64{damagedTerm}}
	if decodes {
		k.wanted = append(k.wanted, schemaTerm)
	}
	for _, key := range keys {
		k.wanted = append(k.wanted, maphash.String(hashSeed, search.KeyTerm(key)))
	}
	return k
}

// read is Reader.Read at the start of a range, but it may instead skip some or all of the range.
func (k *keyReader) read(ctx context.Context, t *topology.Topic, p topology.Partition, within data.OffsetRange, maxBytes int, turn *Slot) (Result, error) {
	filters, log := k.rd.KeyFilters, t.Log(p)
	info := k.rd.cfg.Logs.Info(log)
	within.To = min(within.To, info.HighWatermark)
	if within.From < info.Start || within.From >= within.To {
		return k.rd.Read(ctx, k.work, t, p, within.From, maxBytes, turn)
	}
	skip := filters.skip(log, info, within, k.wanted)
	if !skip.isCovered {
		k.work.expanded += keyReadCost
		done := filters.claim(ctx, log, within.From)
		var err error
		if !filters.skip(log, info, within, k.wanted).isCovered {
			err = k.learn(ctx, t, p, info.Version, within.From, turn)
		}
		done()
		if err != nil {
			return Result{}, err
		}
		skip = filters.skip(log, info, within, k.wanted)
	}
	if skip.to > within.From {
		return Result{ReadResult: data.ReadResult{Next: skip.to}, Omitted: skip.records}, nil
	}
	k.work.expanded += keyReadCost
	r, err := k.rd.Read(ctx, k.work, t, p, within.From, maxBytes, turn)
	// One read of compressed batches can reach far beyond the stretch.
	isBeyond := func(b data.Batch) bool { return b.Header.BaseOffset >= skip.stretchEnd }
	if i := slices.IndexFunc(r.Batches, isBeyond); skip.isCovered && i > 0 {
		r.ReadResult = upTo(r.ReadResult, r.Batches[i].Header.BaseOffset)
		r.Blocked = false
	}
	return r, err
}

// learn reads once, and adds the keys to the filters until it meets offsets that they cover.
func (k *keyReader) learn(ctx context.Context, t *topology.Topic, p topology.Partition, version topology.Version, from topology.Offset, turn *Slot) error {
	r, err := k.rd.Read(ctx, k.work, t, p, from, ReadBytes, turn)
	if err != nil {
		return err
	}
	filters, log := k.rd.KeyFilters, t.Log(p)
	filters.evict()
	add := func(to topology.Offset, terms []keyTerm) bool {
		offsets := data.OffsetRange{From: from, To: to}
		from = to
		return filters.add(log, version, offsets, terms)
	}
	if len(r.Damaged) > 0 || len(r.Missing) > 0 {
		add(r.Next, []keyTerm{{offset: from, hash: damagedTerm}})
		return nil
	}
	limit := k.work.expanded + keyReadCost
	for i := range r.Batches {
		if k.work.expanded >= limit {
			return nil
		}
		terms, err := k.termsOf(&r.Batches[i], from)
		if err != nil || !add(r.Batches[i].Header.Next(), terms) {
			return err
		}
	}
	add(r.Next, nil) // aborted or compacted
	return nil
}

// termsOf returns the terms of a batch's records from an offset on. They are valid until the next call.
func (k *keyReader) termsOf(batch *data.Batch, from topology.Offset) ([]keyTerm, error) {
	records, err := k.work.Decode(batch)
	if errors.Is(err, ErrNoMemory) {
		return nil, err
	}
	if err != nil {
		return []keyTerm{{offset: from, hash: damagedTerm}}, nil
	}
	k.found = k.found[:0]
	for i := range records {
		if records[i].Offset >= from {
			k.found = k.appendTerms(k.found, &records[i])
		}
	}
	return k.found, nil
}

func (k *keyReader) appendTerms(terms []keyTerm, r *recordbatch.Record) []keyTerm {
	size := r.Bytes()
	k.terms.EachOfKey(r.Key, func(term []byte) {
		terms = append(terms, keyTerm{offset: r.Offset, size: size, hash: maphash.Bytes(hashSeed, term)})
	})
	_, isFramed := schema.ParseFrame(r.Key, nil)
	if isFramed || slices.ContainsFunc(r.Headers, isKeySchema) {
		terms = append(terms, keyTerm{offset: r.Offset, size: size, hash: schemaTerm})
	}
	return terms
}

func isKeySchema(h recordbatch.RecordHeader) bool { return h.Key == schema.KeyHeader }

// mayMatch reports whether r may have one of the keys.
func (k *keyReader) mayMatch(r *recordbatch.Record) bool {
	k.found = k.appendTerms(k.found[:0], r)
	return slices.ContainsFunc(k.found, func(t keyTerm) bool { return slices.Contains(k.wanted, t.hash) })
}
