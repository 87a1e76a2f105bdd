package recordbatch

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
)

func TestMarkerIsKafkasControlBatch(t *testing.T) {
	for commit, record := range map[bool]string{false: "20000000" + "0800000000" + "0c000000000000" + "00", true: "20000000" + "0800000001" + "0c000000000000" + "00"} {
		marker := AppendMarker(nil, 7, 3, commit, 1000)
		SetAppendTime(marker, 2000, 0)
		h, err := Check(marker)
		if err != nil || !h.Control() || !h.Transactional() || h.Compressed() || h.Span() != 1 || h.ProducerID != 7 || h.ProducerEpoch != 3 || h.BaseSequence != -1 {
			t.Fatalf("header %+v, %v", h, err)
		}
		if got := hex.EncodeToString(marker[HeaderSize:]); got != record {
			t.Errorf("record %s, want %s", got, record)
		}
		if got, err := IsCommit(marker); got != commit || err != nil {
			t.Errorf("IsCommit = %t, %v, want %t", got, err, commit)
		}
		if c := h.Covering(0, 1); c.Control() || c.Transactional() {
			t.Errorf("Covering kept the attributes %#x", c.Attributes)
		}
		if _, err := new(Decoder).Import(nil, AppendMarker(nil, 7, 3, commit, 1000), Limits{Transactional: true}, AnyCodec); !errors.Is(err, ErrNotAllowed) {
			t.Errorf("a client's marker: %v", err)
		}
	}
}

func TestImportKeepsTheTransactionalBitInEveryCodec(t *testing.T) {
	for _, from := range []Codec{Uncompressed, Gzip, Snappy, LZ4, Zstd} {
		var b Builder
		b.Reset(1000)
		b.SetCodec(from)
		b.SetProducer(7, 0, 0)
		b.Append(&Record{Value: bytes.Repeat([]byte("value"), 200), Timestamp: 1000})
		sent := b.Seal(nil)
		h, _ := ParseHeader(sent)
		h.Attributes |= flagTransactional
		h.complete(sent)
		if _, err := new(Decoder).Import(nil, bytes.Clone(sent), Limits{}, AnyCodec); !errors.Is(err, ErrNotAllowed) {
			t.Errorf("codec %d outside a transaction: %v", from, err)
		}
		for _, to := range []Codec{AnyCodec, Uncompressed, Gzip, Snappy, LZ4, Zstd} {
			stored := bytes.Clone(sent)
			in, err := new(Decoder).Import(nil, stored, Limits{Transactional: true}, to)
			if in.Transcoded != nil {
				stored = in.Transcoded
			}
			h, checkErr := Check(stored)
			if err != nil || checkErr != nil || !h.Transactional() {
				t.Fatalf("codec %d to %d: header %+v, %v, %v", from, to, h, err, checkErr)
			}
			cleared := ClearTransactional(h, stored)
			if h, err := Check(stored); err != nil || h != cleared || h.Transactional() {
				t.Errorf("codec %d to %d: cleared header %+v, %v", from, to, h, err)
			}
		}
	}
}
