//go:build integration

package kafka_test

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOverlappingFetchesOfASessionDoNotFail(t *testing.T) {
	t.Parallel()
	const version = 11
	b := nodetest.Start(t)
	b.Create("t", 1)
	nc, err := net.Dial("tcp", b.KafkaAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_ = nc.SetDeadline(time.Now().Add(time.Minute))

	// fetch sends a request for each epoch in a single write, and returns the last response.
	fetch := func(session int32, epochs ...int32) (resp kmsg.FetchResponse) {
		t.Helper()
		var frames []byte
		for _, epoch := range epochs {
			req := fetchFrom("t", 0)
			req.Version, req.SessionID, req.SessionEpoch = version, session, epoch
			frames = append(frames, kmsg.NewRequestFormatter().AppendRequest(nil, req, 0)...)
		}
		if _, err := nc.Write(frames); err != nil {
			t.Fatal(err)
		}
		for range epochs {
			var size int32
			if err := binary.Read(nc, binary.BigEndian, &size); err != nil {
				t.Fatal(err)
			}
			frame := make([]byte, size)
			if _, err := io.ReadFull(nc, frame); err != nil {
				t.Fatal(err)
			}
			resp = kmsg.FetchResponse{Version: version}
			if err := resp.ReadFrom(frame[4:]); err != nil {
				t.Fatal(err)
			}
		}
		return resp
	}

	session := fetch(0, 0).SessionID
	if got := fetch(session, 1, 1); got.ErrorCode != 0 || got.SessionID != 0 || len(got.Topics) != 0 {
		t.Errorf("an overlapping request: got %+v, want an empty response without a session", got)
	}
	if got := fetch(session, 1); got.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("a stale epoch after the response: got error %d", got.ErrorCode)
	}
	if got := fetch(session, 2, 3); got.ErrorCode != 0 || got.SessionID != session {
		t.Errorf("the next epochs: got %+v, want the session to continue", got)
	}
}
