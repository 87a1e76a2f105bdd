package wire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

// samples has a message of each kind.
func samples() []Message {
	gen := topology.GenerationID{Start: -3 << 40, Version: 7}
	log := topology.LogID{Topic: uuid.UUID{1, 2}, Partition: 5}
	other := topology.LogID{Topic: uuid.UUID{3}, Partition: 0}
	run := uuid.UUID{9, 9}
	return []Message{
		&Append{Gen: gen, Incarnation: run, Seq: 12, Entries: []Entry{
			{Log: log, Layout: 12, Base: 100, HighWatermark: 90, Start: 3, Batch: []byte("one")},
			{Log: other, Layout: 1, Base: 0, Internal: true, Batch: []byte("twotwo")},
		}},
		&Ack{Gen: gen, Seq: 12},
		&Ack{Gen: gen, Seq: 13, Rejected: []Rejection{{Log: log, Reason: ReasonExpected, Expected: 77}, {Log: other, Reason: ReasonUnknownTopic}}},
		&Ack{Gen: gen, Seq: 14, Reason: ReasonUnknown},
		&Begin{Gen: gen, Incarnation: run},
		&Ends{Gen: gen, Disk: run, Logs: []SpanEnd{{Log: log, End: 1 << 40}}},
		&Ends{Gen: gen, Reason: ReasonClosed, Disk: run},
		&Heartbeat{Gen: gen, Incarnation: run, Sent: -5, Marks: []Mark{{Log: log, HighWatermark: 4, Start: 1}}},
		&HeartbeatAck{Gen: gen, Sent: 99, Reason: ReasonIncarnation},
		&HeartbeatAck{Gen: gen, Sent: 99, Full: true},
		&HeartbeatAck{Gen: gen, Sent: 99, Term: 300},
		&Heartbeat{Gen: gen, Sent: 99, Term: 300, Marks: []Mark{{HighWatermark: 2}}},
	}
}

func TestMessagesKeepTheirContent(t *testing.T) {
	for _, m := range samples() {
		b := Encode(nil, m)
		got, err := Decode(m.Kind(), b)
		if err != nil {
			t.Fatalf("%T: %v", m, err)
		}
		if !reflect.DeepEqual(got, m) {
			t.Errorf("%T:\ngot  %+v\nwant %+v", m, got, m)
		}
		if _, err := Decode(m.Kind(), b[:len(b)-1]); err == nil {
			t.Errorf("%T: was taken without its last byte", m)
		}
		if _, err := Decode(m.Kind(), append(b, 0)); err == nil {
			t.Errorf("%T: was taken with a byte too many", m)
		}
	}
}

func TestAnAckIsSmall(t *testing.T) {
	if n := len(Encode(nil, &Ack{})); n > 24 {
		t.Errorf("an ack has %d bytes", n)
	}
}

func FuzzDecode(f *testing.F) {
	for _, m := range samples() {
		f.Add(m.Kind(), Encode(nil, m))
	}
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		m, err := Decode(kind, b)
		if err != nil {
			return
		}
		if got := Encode(nil, m); !bytes.Equal(got, b) {
			t.Fatalf("%T: encoded again\n%x\nwas\n%x", m, got, b)
		}
	})
}

// Encode appends the complete payload of m to b.
func Encode(b []byte, m Message) []byte {
	b = AppendHead(b, m)
	if m, ok := m.(*Append); ok {
		for i := range m.Entries {
			b = append(b, m.Entries[i].Batch...)
		}
	}
	return b
}
