//go:build integration

package kafka_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FuzzConnection sends arbitrary bytes to a broker, which must not panic.
func FuzzConnection(f *testing.F) {
	skipMinimization(f)
	b := nodetest.Start(f)
	for _, stream := range seedStreams(f, b) {
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		c := dialRaw(t, b)
		c.send(createFuzzTopic)
		c.receive()
		exchangeStream(t, b, c, stream)
	})
}

// FuzzConnectionWithAuth sends a stream before any login, or as a user who may use only the topic
// and the group "t". No response may contain another topic's record.
func FuzzConnectionWithAuth(f *testing.F) {
	skipMinimization(f)
	path := filepath.Join(f.TempDir(), "password")
	if err := os.WriteFile(path, []byte(testPassword), 0o600); err != nil {
		f.Fatal(err)
	}
	b := nodetest.Start(f, "--auth=required", "--admin-password-file="+path)
	const secret = "a record that only admin may read"
	admin := newClient(f, b, asUser("admin"), kgo.AllowAutoTopicCreation(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	accounts, ctx := b.Core.SecurityAdmin, f.Context()
	err := errors.Join(
		admin.ProduceSync(ctx, &kgo.Record{Topic: "u", Value: []byte(secret)}).FirstErr(),
		accounts.PutUser(ctx, superuser, "app", testPassword),
		accounts.AddACLs(ctx, superuser, []core.ACL{
			{Principal: "User:app", Resource: core.ResourceTopic, Name: "t", Operation: core.OpAll},
			{Principal: "User:app", Resource: core.ResourceGroup, Name: "t", Operation: core.OpAll},
		}),
	)
	admin.Close()
	_, token, tokenErr := accounts.CreateToken(ctx, superuser, "app", "", 0)
	if err := errors.Join(err, tokenErr); err != nil {
		f.Fatal(err)
	}
	login := func(mechanism, message string) []byte {
		return append(encodeRequest(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}, 1),
			encodeRequest(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(message)}, 2)...)
	}
	tokenLogin := login("OAUTHBEARER", "n,,\x01auth=Bearer "+token+"\x01\x01")

	for _, stream := range seedStreams(f, b) {
		f.Add(true, stream)
	}
	f.Add(false, createFuzzTopic)
	f.Add(false, login("PLAIN", "\x00app\x00wrong"))
	f.Add(false, login("OAUTHBEARER", "n,a=app,\x01auth=Bearer a.b.c\x01\x01"))
	f.Add(false, append(login("SCRAM-SHA-256", "n,,n=app,r=nonce"),
		encodeRequest(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("c=biws,r=nonce,p=cHJvb2Y=")}, 3)...))
	f.Add(false, append(encodeRequest(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1), withSize([]byte("\x00app\x00wrong"))...))

	f.Fuzz(func(t *testing.T, loggedIn bool, stream []byte) {
		c := dialRaw(t, b)
		if loggedIn {
			c.send(tokenLogin)
			c.receive()
			var resp kmsg.SASLAuthenticateResponse
			if err := resp.ReadFrom(c.receive()[4:]); err != nil || resp.ErrorCode != 0 {
				t.Fatalf("login: %+v, %v", resp, err)
			}
			c.send(createFuzzTopic)
			c.receive()
		}
		if bytes.Contains(exchangeStream(t, b, c, stream), []byte(secret)) {
			t.Fatal("a response contains a record of another topic")
		}
	})
}

// skipMinimization turns minimization off unless -fuzzminimizetime is given. The fuzzer otherwise
// spends up to a minute on every input with new coverage. That coverage depends on the broker's
// state and background work, so a shorter input rarely reproduces it.
func skipMinimization(f *testing.F) {
	const name = "test.fuzzminimizetime"
	given := false
	flag.Visit(func(fl *flag.Flag) { given = given || fl.Name == name })
	if given {
		return
	}
	if err := flag.Set(name, "0s"); err != nil {
		f.Fatal(err)
	}
}

var createFuzzTopic = encodeRequest(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}, 1)

// seedStreams returns, for each supported version of each request, that request with extreme values.
func seedStreams(f *testing.F, b *nodetest.Broker) (streams [][]byte) {
	for _, req := range advertisedRequests(f, b) {
		stream := encodeRequest(req, 1)
		for _, n := range []int64{-1, 1<<31 - 1, 0} {
			populate(reflect.ValueOf(req).Elem(), n)
			stream = append(stream, encodeRequest(req, 1)...)
		}
		streams = append(streams, stream)
	}
	return streams
}

// exchangeStream sends stream and returns all responses. The broker must send only complete
// responses, and then close the connection.
func exchangeStream(t *testing.T, b *nodetest.Broker, c rawConn, stream []byte) []byte {
	c.send(stream)
	_ = c.CloseWrite()
	responses, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the broker kept the connection open")
	}
	for rest := responses; err == nil && len(rest) > 0; rest = rest[4+binary.BigEndian.Uint32(rest):] {
		if len(rest) < 4 || int(binary.BigEndian.Uint32(rest)) > len(rest)-4 {
			t.Fatalf("incomplete response %x", rest)
		}
	}
	b.CheckNoPanic(t)
	return responses
}
