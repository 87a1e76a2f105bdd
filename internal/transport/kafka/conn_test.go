//go:build integration

package kafka_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rawConn exchanges frames without a client library.
type rawConn struct {
	*net.TCPConn
	t testing.TB
}

func dialRaw(t testing.TB, b *nodetest.Broker) rawConn {
	nc, err := net.Dial("tcp", b.KafkaAddr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	return rawConn{nc.(*net.TCPConn), t}
}

// send ignores errors, because the broker may close the connection before it has read everything.
func (c rawConn) send(frame []byte) { _, _ = c.Write(frame) }

func (c rawConn) receive() []byte {
	c.t.Helper()
	var size uint32
	err := binary.Read(c, binary.BigEndian, &size)
	frame := make([]byte, size)
	if _, bodyErr := io.ReadFull(c, frame); err != nil || bodyErr != nil {
		c.t.Fatalf("read response: %v", errors.Join(err, bodyErr))
	}
	return frame
}

func (c rawConn) wantClosed() {
	c.t.Helper()
	defer c.Close()
	if got, err := io.ReadAll(c); len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("got %d bytes and %v, want a closed connection", len(got), err)
	}
}

func encodeRequest(req kmsg.Request, id int32) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, req, id)
}

func withSize(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// advertisedRequests returns an empty request in each supported version. It asks with a version
// from the future, as the newest clients do.
func advertisedRequests(t testing.TB, b *nodetest.Broker) (all []kmsg.Request) {
	c := dialRaw(t, b)
	defer c.Close()
	c.send(encodeRequest(&kmsg.ApiVersionsRequest{Version: 99}, 1))
	var resp kmsg.ApiVersionsResponse
	if err := resp.ReadFrom(c.receive()[4:]); err != nil || resp.ErrorCode != kerr.UnsupportedVersion.Code || len(resp.ApiKeys) != 1 {
		t.Fatalf("got %+v, %v", resp, err)
	}
	c.send(encodeRequest(&kmsg.ApiVersionsRequest{}, 2))
	if err := resp.ReadFrom(c.receive()[4:]); err != nil || resp.ErrorCode != 0 {
		t.Fatalf("got %+v, %v", resp, err)
	}
	for _, k := range resp.ApiKeys {
		for v := k.MinVersion; v <= k.MaxVersion; v++ {
			req := kmsg.RequestForKey(k.ApiKey)
			req.SetVersion(v)
			all = append(all, req)
		}
	}
	return all
}

func TestInvalidFramesCloseTheConnection(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	metadata := encodeRequest(&kmsg.MetadataRequest{Version: 12}, 1)
	for name, frame := range map[string][]byte{
		"HTTP":            []byte("GET / HTTP/1.1\r\n\r\n"),
		"TLS":             {0x16, 3, 1, 2, 0},
		"negative size":   {0xff, 0xff, 0xff, 0xff},
		"no header":       withSize([]byte{0, 3}),
		"truncated":       withSize(metadata[4 : len(metadata)-2]),
		"controller":      encodeRequest(&kmsg.BrokerHeartbeatRequest{}, 1),
		"share state":     encodeRequest(&kmsg.ReadShareGroupStateRequest{}, 1),
		"unknown version": encodeRequest(&kmsg.MetadataRequest{Version: 99}, 1),
		"long list":       encodeRequest(&kmsg.MetadataRequest{Version: 12, Topics: make([]kmsg.MetadataRequestTopic, 200_000)}, 1),
		"long Produce":    encodeRequest(&kmsg.ProduceRequest{Version: 7, Acks: -1, Topics: make([]kmsg.ProduceRequestTopic, 200_000)}, 1),
	} {
		t.Run(name, func(t *testing.T) {
			c := dialRaw(t, b)
			c.send(append(bytes.Clone(metadata), frame...))
			c.receive() // the valid request still gets its response
			c.wantClosed()
		})
	}
}

func TestResponsesKeepTheOrderOfRequests(t *testing.T) {
	t.Parallel()
	c := dialRaw(t, nodetest.Start(t))
	const requests = 100
	for id := range int32(requests) {
		var req kmsg.Request = &kmsg.ProduceRequest{Version: 9, Acks: -1}
		if id%40 == 0 {
			req = &kmsg.MetadataRequest{}
		}
		c.send(encodeRequest(req, id))
	}
	for want := range uint32(requests) {
		if got := binary.BigEndian.Uint32(c.receive()); got != want {
			t.Fatalf("got response %d, want %d", got, want)
		}
	}
}

// populate gives every list in v two entries, every string the value "t" and every number n.
func populate(v reflect.Value, n int64) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(n)
	case v.Kind() == reflect.String:
		v.SetString("t")
	case v.Kind() == reflect.Pointer && n == 0:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem(), n)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		populate(v.Index(0), n)
		populate(v.Index(1), n)
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.Name != "Version" {
				populate(value, n)
			}
		}
	}
}
