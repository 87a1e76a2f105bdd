package interbroker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"pgregory.net/rapid"
)

// FuzzFrames: whatever comes, the reader gives frames that encode to the same bytes again, and ends with an error.
func FuzzFrames(f *testing.F) {
	f.Add(appendFrame(appendFrame(nil, 1, []byte("one")), 255, nil))
	f.Add(appendFrame(nil, 7, bytes.Repeat([]byte{1}, 100)))
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 0, 1, 2})
	f.Add([]byte{3, 255, 255, 255, 0, 0, 0, 0, 1, 2})
	f.Fuzz(func(t *testing.T, in []byte) {
		r := newFrameReaderSize(bytes.NewReader(in), 64<<20, 32) // most frames do not fit
		rest := in
		for {
			kind, payload, err := r.next()
			if err != nil {
				if errors.Is(err, io.EOF) != (len(rest) == 0) {
					t.Fatalf("%v with %d bytes left", err, len(rest))
				}
				r.free()
				return
			}
			again := appendFrame(nil, kind, payload)
			if !bytes.HasPrefix(rest, again) {
				t.Fatal("the frame does not encode to what it was read from")
			}
			rest = rest[len(again):]
		}
	})
}

// A length above the bound is refused before anything is read or allocated for it.
func TestFrameAboveTheBound(t *testing.T) {
	for size, want := range map[int]bool{10: true, 11: false} {
		r := newFrameReader(bytes.NewReader(appendFrame(nil, 1, make([]byte, size))), 10)
		if _, _, err := r.next(); (err == nil) != want || err != nil && !errors.Is(err, errFrame) {
			t.Errorf("%d bytes where 10 are allowed: %v", size, err)
		}
	}
}

// What the writer gathers, in parts and arenas, is what the reader reads.
func TestFramesOfAllShapes(t *testing.T) {
	integration.Test(t)
	rapid.Check(t, func(t *rapid.T) {
		c := newDataConn(nil, nil, topology.BrokerInfo{}, Replication, true, dataEndpoint{metrics: newMetrics(nil).purposes[Replication]}, 64<<20)
		var want bytes.Buffer
		var frames []outFrame
		for range rapid.IntRange(1, 2500).Draw(t, "frames") {
			f := outFrame{kind: byte(1 + len(frames)%255)}
			for range rapid.IntRange(0, 3).Draw(t, "pieces") {
				b := bytes.Repeat([]byte{byte(len(frames))}, rapid.SampledFrom([]int{0, 1, 100, smallPayload, smallPayload + 1, 5000}).Draw(t, "size"))
				f.bufs, f.size = append(f.bufs, b), f.size+len(b)
			}
			frames = append(frames, f)
			want.Write(appendFrame(nil, f.kind, bytes.Join(f.bufs, nil)))
		}
		var got bytes.Buffer
		for rest := frames; len(rest) > 0; {
			n := c.out.gather(rest)
			if n == 0 || n > 1 && len(c.out.parts) > maxParts {
				t.Fatalf("%d frames in %d parts", n, len(c.out.parts))
			}
			for _, p := range c.out.parts {
				got.Write(p)
			}
			c.out.reset()
			rest = rest[n:]
		}
		if !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Fatal("what is written is not what was queued")
		}
	})
}

func FuzzHello(f *testing.F) {
	for _, h := range []hello{strangerHello(), {Refused: reasonCluster, Detail: "no"}, {Lowest: 1, Highest: 9, Digest: &topology.Digest{Open: make([]topology.GenerationID, 2)}}} {
		b, err := json.Marshal(h)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte(`{"lowest":-1,"highest":99999999999,"broker":{"ordinal":-5}}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		h, err := decodeHello(in)
		if err != nil {
			return
		}
		if h.Refused == "" && (h.Lowest < 1 || h.Lowest > h.Highest || h.Broker.Ordinal < 0 || h.Broker.Run == uuid.Nil) {
			t.Fatalf("taken: %+v", h)
		}
		b, err := json.Marshal(h)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := decodeHello(b); err != nil || again.Broker != h.Broker || again.Refused != h.Refused {
			t.Fatalf("%+v is decoded again as %+v, %v", h, again, err)
		}
	})
}

// FuzzPropose: a message that is taken for a step encodes to a message of the same step.
func FuzzPropose(f *testing.F) {
	g := someGeneration(2)
	m, err := proposeMessage(topology.Propose{Closing: []topology.Generation{g}, Next: []topology.Generation{g, g}})
	if err != nil {
		f.Fatal(err)
	}
	for _, m := range []GenerationProposeMessage{m, acceptMessage(topology.Accept{Closing: []topology.Generation{g}}), {Generation: &g}} {
		b, err := json.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte(`{"gen2":{},"ballot":{},"closing":[{}]}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		req, err := decodePropose(in)
		if err != nil {
			return
		}
		var m GenerationProposeMessage
		switch r := req.(type) {
		case topology.Propose:
			m, err = proposeMessage(r)
		case topology.Accept:
			m = acceptMessage(r)
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		again, err := decodePropose(b)
		if err != nil || reflect.TypeOf(again) != reflect.TypeOf(req) {
			t.Fatalf("%+v is decoded again as %+v, %v", req, again, err)
		}
	})
}

// FuzzMessages gives all other messages of the gossip port to what answers them.
func FuzzMessages(f *testing.F) {
	for _, s := range []string{
		`{}`, `{"tx":"6f4e7a0c-3f0e-5d43-9d2c-5a1f4c0b7e11","token1":5,"token2":6,"origin":1}`, `{"groups":[{"name":"g","members":[{"id":"a"}]}]}`,
		`{"id":"a","group":"g","topics":["t"],"onNewGroup":1}`, `{"ordinal":1}`, `{"token":-9223372036854775808,"clusterSize":3}`, `null`, `[`,
		`{"decision":{"next":[{"Start":1}],"ends":[{"log":{"partition":-1}}]}}`,
	} {
		f.Add([]byte(s))
	}
	echo := genFunc(func(_ context.Context, _ topology.Ordinal, req any) (any, error) { return req, nil })
	w := &server{env: &env{metrics: newMetrics(nil), ownership: echo}}
	w.peers = &peerSet{env: w.env}
	w.self = func() topology.BrokerInfo { return topology.BrokerInfo{} }
	f.Fuzz(func(t *testing.T, in []byte) {
		for _, fn := range []callFunc{
			w.serveCommit, w.serveUp,
			step(w.env, GenListener.OnRemoteCopy),
			step(w.env, GenListener.OnRemoteGetGenerations),
			step(w.env, GenListener.OnRemoteDigest),
			step(w.env, GenListener.OnRemoteStepDown),
			step(w.env, GenListener.OnRemoteRangeSplitStart),
		} {
			answer, err := fn(t.Context(), topology.BrokerInfo{Ordinal: 1}, in)
			if err != nil {
				continue
			}
			if _, err := json.Marshal(answer); err != nil {
				t.Fatalf("answer %+v: %v", answer, err)
			}
		}
	})
}

func FuzzStreams(f *testing.F) {
	f.Add(byte(kindStreamAsk), []byte("12345678{\"from\":3,\"to\":9,\"maxBytes\":100}"))
	f.Add(byte(kindStreamAnswer), []byte("12345678\x00\x00\x00\x0f{\"sizes\":[2,1]}abc"))
	f.Add(byte(kindStreamAnswer), []byte("12345678\xff\xff\xff\xff"))
	f.Add(byte(kindStreamAnswer), []byte("12345678\x00\x00\x00\x1c{\"sizes\":[9223372036854775807]}"))
	f.Fuzz(func(t *testing.T, kind byte, in []byte) {
		if _, q, err := decodeAsk(kind, in); err == nil && (q.From < 0 || q.To < q.From || q.MaxBytes < 0) {
			t.Fatalf("taken: %+v", q)
		}
		_, a, err := decodeAnswer(kind, in)
		if err != nil {
			return
		}
		total := 0
		for _, n := range a.head.Sizes {
			total += n
		}
		if size := len(a.body.Bytes); total != size || size > len(in) {
			t.Fatalf("chunks of %v in %d bytes", a.head.Sizes, size)
		}
		a.body.Free()
	})
}
