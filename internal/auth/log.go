package auth

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

var (
	logID    = topology.AccountsTopic.Log(0)
	logToken = topology.AccountsTopic.PartitionToken(0)

	errConcurrent = fmt.Errorf("%w: another change to the accounts is in progress", topology.ErrUnavailable)
	errIncomplete = fmt.Errorf("%w: the leader is missing part of the accounts log", topology.ErrUnavailable)
)

type digest = [sha256.Size]byte

// emptyDocument is the content of a log without records.
var emptyDocument = []byte("{}")

// documentLog is the leader's side: a compare-and-swap register on a replicated log. Each record
// holds the whole document, and its key is the offset at which the writer expected it. A record at
// any other offset lost a race, for example with an append of unknown outcome, and is void.
type documentLog struct {
	cfg *Config

	writing wait.Mutex // held during swap, so that reads do not wait for a quorum

	mu           sync.Mutex
	generation   topology.Version // in which head was read
	head         head
	missingSince time.Time // when the end of the log was first found missing in this generation
}

// head is the last valid document below offset next.
type head struct {
	document []byte
	digest   digest
	next     topology.Offset
}

// read returns the current document. It requires the leader's lease, so the result is never stale.
func (l *documentLog) read() (head, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	generation, err := l.cfg.Cluster.Serve(logToken)
	if err != nil {
		return head{}, err
	}
	if _, ok := l.cfg.Log.Begin(logID); !ok {
		return head{}, errIncomplete
	}
	if l.head.document == nil || generation != l.generation {
		l.head = head{document: emptyDocument, digest: sha256.Sum256(emptyDocument)}
		l.generation, l.missingSince = generation, time.Time{}
	}
	h, missing, err := l.advance(l.head)
	switch {
	case err != nil:
		return head{}, err
	case !missing:
		l.head, l.missingSince = h, time.Time{}
		return h, nil
	case l.missingSince.IsZero():
		l.missingSince = time.Now()
	case time.Since(l.missingSince) > l.cfg.MaxStaleness && l.allBrokersUp():
		// No replica has supplied the records, so the operator must be able to go on without them.
		// The head stays where it is, so that a late repair ends the review.
		return h, nil
	}
	return head{}, errIncomplete
}

func (l *documentLog) allBrokersUp() bool {
	live := l.cfg.Cluster.Live()
	return !slices.ContainsFunc(l.cfg.Cluster.Replicas(), func(o topology.Ordinal) bool {
		return o != l.cfg.Self && !slices.Contains(live, o)
	})
}

// advance reads up to the high watermark. Only gaps after the last valid record matter: they mark
// the document as unreviewed. missing reports that a replica may still fill such a gap.
func (l *documentLog) advance(h head) (_ head, missing bool, err error) {
	info := l.cfg.Log.Info(logID)
	var decoder recordbatch.Decoder
	var valid, lostTo, missingTo topology.Offset // end offsets
	if h.next < info.Start {
		h.next, lostTo = info.Start, info.Start
	}
	for h.next < info.HighWatermark {
		res, _, err := l.cfg.Log.Read(logID, h.next, 1<<20, nil)
		if err != nil {
			return h, false, fmt.Errorf("%w: %w", errIncomplete, err)
		}
		if res.Next <= h.next {
			return h, false, errIncomplete
		}
		for _, batch := range res.Batches {
			records, err := decoder.Decode(batch.Bytes)
			if err != nil {
				return h, false, fmt.Errorf("%w: %w", errIncomplete, err)
			}
			for _, r := range records {
				if string(r.Key) == offsetKey(r.Offset) {
					h.document, valid = slices.Clone(r.Value), r.Offset+1
				}
			}
		}
		for _, gap := range slices.Concat(res.Missing, res.Damaged) {
			if to, _ := l.cfg.Log.Lost(logID, gap.From); to >= gap.To || len(l.cfg.Cluster.Replicas()) == 1 {
				lostTo = max(lostTo, gap.To)
			} else {
				missingTo = max(missingTo, gap.To)
			}
		}
		h.next = res.Next
	}
	gapTo := max(lostTo, missingTo)
	if gapTo > valid {
		if h.document, err = markUnreviewed(h.document); err != nil {
			return h, false, err
		}
	}
	if max(valid, gapTo) > 0 {
		h.digest = sha256.Sum256(h.document)
	}
	return h, missingTo > valid, nil
}

// swap replaces the document if it still has the digest old.
func (l *documentLog) swap(ctx context.Context, old digest, document []byte) error {
	if !l.writing.TryLock() {
		return errConcurrent
	}
	defer l.writing.Unlock()
	h, err := l.read()
	if err != nil {
		return err
	}
	if h.digest != old || max(l.cfg.Log.Info(logID).End, l.cfg.Log.HighWatermark(logID)) > h.next {
		return errConcurrent
	}
	record := recordbatch.Record{Key: []byte(offsetKey(h.next)), Value: document}
	at, err := l.cfg.Appender.Append(ctx, logID, logToken, []recordbatch.Record{record})
	if err != nil {
		return err
	}
	if at != h.next {
		return errConcurrent
	}
	// The followers alone can commit a record, so it may not be readable on this disk yet.
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.head.next <= at {
		l.head = head{document: slices.Clone(document), digest: sha256.Sum256(document), next: at + 1}
	}
	return nil
}

func offsetKey(o topology.Offset) string { return strconv.FormatInt(int64(o), 10) }
