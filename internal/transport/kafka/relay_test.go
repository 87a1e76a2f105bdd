package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// scriptedPeers lets a test play the brokers behind a relaying listener. Broker N leads partition N.
type scriptedPeers struct {
	Cluster
	t       *testing.T
	server  *Server
	tunnels chan net.Conn // the peers' ends, after the hello
}

func (*scriptedPeers) Level() topology.FeatureLevel                     { return topology.LatestLevel }
func (*scriptedPeers) CutOff() bool                                     { return false }
func (*scriptedPeers) GroupCoordinator(string) (topology.Ordinal, bool) { return 1, true }
func (*scriptedPeers) TxnCoordinator(string) (topology.Ordinal, bool)   { return 2, true }

func (*scriptedPeers) PartitionLeader(_ string, p topology.Partition) (topology.Ordinal, bool) {
	return topology.Ordinal(p), true
}

func (p *scriptedPeers) Dial(ctx context.Context, _ topology.Ordinal) (net.Conn, error) {
	near, far := p.socketPair()
	context.AfterFunc(ctx, func() { _ = near.Close() })
	go func() {
		if _, err := readSized(far, maxLoginBytes); err == nil && writeSized(far, nil) == nil {
			p.tunnels <- far
		}
	}()
	return near, nil
}

// socketPair returns real sockets, which can be spliced and half closed. The second has a deadline.
func (p *scriptedPeers) socketPair() (net.Conn, net.Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	p.must(err)
	defer ln.Close()
	a, err := net.Dial("tcp", ln.Addr().String())
	p.must(err)
	b, err := ln.Accept()
	p.must(err)
	p.must(b.SetDeadline(time.Now().Add(20 * time.Second)))
	p.t.Cleanup(func() { _ = b.Close() })
	return a, b
}

func (p *scriptedPeers) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// connectToRelay returns a client's connection to broker 0.
func connectToRelay(t *testing.T) (*scriptedPeers, net.Conn) {
	t.Parallel()
	p := &scriptedPeers{t: t, tunnels: make(chan net.Conn, 8)}
	pool := func() *fair.Pool { return fair.NewPool("test", 4<<20) }
	p.server = NewServer(Config{
		Cluster: p, Relay: p, Pools: Pools{nil, pool(), pool(), pool(), pool(), pool(), pool(), pool()},
		Budget: &memory.Budget{Limit: 4 << 20}, MaxBufferedBytes: 1 << 20, Metrics: NewMetrics(nil, "", nil),
	})
	done := make(chan struct{})
	t.Cleanup(func() {
		<-done
		if open := testutil.ToFloat64(p.server.cfg.Metrics.relaysOut); open != 0 {
			t.Errorf("%v relays are still open", open)
		}
	})
	accepted, client := p.socketPair()
	go func() {
		defer close(done)
		p.server.serveConn(t.Context(), t.Context(), accepted)
	}()
	return p, client
}

func (p *scriptedPeers) send(client net.Conn, requests ...[]byte) {
	go func() { _, _ = client.Write(bytes.Join(requests, nil)) }()
}

// expect reads a frame, which must be want.
func (p *scriptedPeers) expect(nc net.Conn, want []byte) {
	p.t.Helper()
	got, err := readSized(nc, 1<<30)
	p.must(err)
	if !bytes.Equal(got, want[4:]) {
		p.t.Fatalf("got the frame %.32x, want %.32x", got, want[4:])
	}
}

func (p *scriptedPeers) expectEnd(nc net.Conn) {
	p.t.Helper()
	if n, err := nc.Read(make([]byte, 1)); n > 0 || isTimeout(err) {
		p.t.Fatalf("read %d bytes and %v, want the end of the connection", n, err)
	}
}

func encodeRequest(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 7)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

func sized(n int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(n)), randomBytes(n)...)
}

func produceFrame(partition int32, acks int16, size int) []byte {
	return encodeRequest(&kmsg.ProduceRequest{Version: 9, Acks: acks, Topics: []kmsg.ProduceRequestTopic{{
		Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: randomBytes(size)}},
	}}})
}

func TestRelayCopiesFramesOfEverySize(t *testing.T) {
	p, client := connectToRelay(t)
	var peer net.Conn
	for _, size := range []int{4, readBufferBytes - 4, readBufferBytes, copyBytes - 4, copyBytes, copyBytes + 1, 3 << 20} {
		for _, busy := range []int{0, maxSplices} {
			for len(p.server.splices) < busy {
				p.server.splices <- struct{}{}
			}
			unanswered, request, response := produceFrame(1, 0, size), produceFrame(1, -1, size), sized(size)
			if p.send(client, unanswered, request); peer == nil {
				peer = <-p.tunnels
			}
			p.expect(peer, unanswered)
			p.expect(peer, request)
			p.send(peer, response)
			p.expect(client, response)
			// A local request waits for the copy to end, and not for a response to acks=0.
			p.send(client, listRequest("t", 1))
			_, err := readSized(client, 1<<10)
			p.must(err)
			for range busy {
				<-p.server.splices
			}
		}
	}
}

func TestN1ResponsesKeepTheirOrder(t *testing.T) {
	p, client := connectToRelay(t)
	heartbeat, endTxn := encodeRequest(&kmsg.HeartbeatRequest{Group: "g"}), encodeRequest(&kmsg.EndTxnRequest{TransactionalID: "x"})
	p.send(client, heartbeat, listRequest("t", 1), endTxn)
	first := <-p.tunnels
	p.expect(first, heartbeat)
	p.must(client.SetReadDeadline(time.Now().Add(200 * time.Millisecond)))
	if _, err := client.Read(make([]byte, 1)); !isTimeout(err) {
		t.Fatalf("read %v before the first response was sent", err)
	}
	p.must(client.SetReadDeadline(time.Now().Add(20 * time.Second)))
	p.send(first, sized(10))
	p.expect(client, sized(10))
	_, err := readSized(client, 1<<10)
	p.must(err)

	p.expectEnd(first)
	p.must(first.Close())
	second := <-p.tunnels
	p.expect(second, endTxn)
	p.send(second, sized(20))
	p.expect(client, sized(20))
}

func TestN2BrokenRelayEndsTheConnection(t *testing.T) {
	p, client := connectToRelay(t)
	request := produceFrame(1, -1, 10)
	p.send(client, request, request)
	peer := <-p.tunnels
	p.expect(peer, request)
	p.expect(peer, request)
	_, err := peer.Write(sized(10))
	p.must(errors.Join(err, peer.Close()))
	p.expect(client, sized(10))
	p.expectEnd(client)
	if failures := testutil.ToFloat64(p.server.cfg.Metrics.relayFailures); len(p.tunnels) > 0 || failures != 1 {
		t.Errorf("%d more tunnels and %v failures, want 0 and 1", len(p.tunnels), failures)
	}
}

func TestN3ProduceDoesNotFollowAnotherLeader(t *testing.T) {
	p, client := connectToRelay(t)
	first, moved := produceFrame(1, -1, 10), produceFrame(2, -1, 10)
	p.send(client, first, moved, first)
	peer := <-p.tunnels
	p.expect(peer, first)
	p.expect(peer, moved)
	p.expectEnd(peer)
	_, err := peer.Write(append(sized(10), sized(20)...))
	p.must(errors.Join(err, peer.Close()))
	p.expect(client, sized(10))
	p.expect(client, sized(20))
	p.expectEnd(client)
}

func TestN4RelayKeepsTheClientsIdentity(t *testing.T) {
	address := netip.MustParseAddrPort("192.0.2.1:4000")
	want := session{
		caller: core.Caller{
			Principal: "shop", Origin: core.Origin{Addr: address.Addr(), Subject: "CN=shop", Groups: core.NewUserGroups("a", "b")},
			Login: &core.Credentials{Password: "secret"},
		},
		remoteAddr: net.TCPAddrFromAddrPort(address), software: "librdkafka", softwareVersion: "2.0.2",
	}
	hello, err := json.Marshal(describeClient(&want))
	var client relayedClient
	if err = errors.Join(err, json.Unmarshal(hello, &client)); err != nil || bytes.Contains(hello, []byte("secret")) {
		t.Fatalf("hello %s: %v", hello, err)
	}
	want.caller.Login, want.relayed, want.login.done = nil, true, true
	if got := client.session(nil); !reflect.DeepEqual(got, want) {
		t.Errorf("the target has the session %+v, want %+v", got, want)
	}
}

// notLeader leads no partition.
type notLeader struct{ core.Logs }

func (notLeader) FetchBatches(_ context.Context, _ core.Caller, r core.BatchFetch) (func(), error) {
	for p := range r.Active() {
		p.Err = topology.ErrNotLeader
	}
	return func() {}, nil
}

func TestN5MisroutedFetchEndsItsSession(t *testing.T) {
	for _, relayed := range []bool{false, true} {
		a := fetchAPI{&Config{Core: core.Broker{Logs: notLeader{}}}, newFetchSessions(fair.NewPool("test", 1<<20)), new(fetchPositions)}
		c := &call{session: &session{relayed: relayed}}
		topics := []kmsg.FetchRequestTopic{{Topic: "t", Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}
		full := a.fetch(t.Context(), c, &kmsg.FetchRequest{Version: 12, Topics: topics}).(*fetchResponse)
		empty := a.fetch(t.Context(), c, &kmsg.FetchRequest{Version: 12}).(*fetchResponse)
		a.fetch(t.Context(), c, &kmsg.FetchRequest{Version: 12, SessionID: empty.SessionID, SessionEpoch: 1, Topics: topics}).(*fetchResponse).release()
		for _, id := range []int32{full.SessionID, empty.SessionID} {
			if ended := a.sessions.find("", id) == nil; id == 0 || ended != relayed {
				t.Errorf("relayed = %v: session %d has ended = %v", relayed, id, ended)
			}
		}
	}
}

func TestRelayRejectsATargetBeyondItsBuffer(t *testing.T) {
	p, client := connectToRelay(t)
	p.send(client, encodeRequest(&kmsg.HeartbeatRequest{Group: strings.Repeat("g", readBufferBytes)}))
	p.expectEnd(client)
	_, _ = io.Copy(io.Discard, client)
	if len(p.tunnels) > 0 {
		t.Error("the request was relayed")
	}
}

// nameFields gives every list of a request one entry, and names each topic, group and transactional id.
func nameFields(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		nameFields(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		nameFields(v.Index(0), strings.TrimSuffix(name, "s"))
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i).Name; field != "Version" && field != "UnknownTags" {
				nameFields(v.Field(i), field)
			}
		}
	case reflect.String:
		v.SetString(strings.Replace(name, "TransactionID", "TransactionalID", 1))
	case reflect.Array:
		v.Index(0).SetUint(1)
	case reflect.Int8, reflect.Int16, reflect.Int32:
		v.SetInt(map[string]int64{"Partition": 5, "Acks": 1, "ResourceType": int64(kmsg.ConfigResourceTypeBroker)}[name])
	}
}

// TestEveryRequestHasATarget fails for a new request until its routing is decided.
func TestEveryRequestHasATarget(t *testing.T) {
	targets := map[string]target{}
	for want, names := range map[target]string{
		{kind: partitionLeader, name: "Topic", partition: 5}: "Produce Fetch ShareFetch ListOffsets OffsetForLeaderEpoch DeleteRecords DescribeProducers",
		{kind: groupCoordinator, name: "Group"}: `JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat OffsetCommit OffsetFetch OffsetDelete
			DescribeGroups ConsumerGroupDescribe DeleteGroups TxnOffsetCommit`,
		{kind: groupCoordinator, name: "GroupID"}:       "ShareGroupHeartbeat ShareGroupDescribe DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets",
		{kind: txnCoordinator, name: "TransactionalID"}: "InitProducerID AddPartitionsToTxn AddOffsetsToTxn EndTxn DescribeTransactions",
		{kind: namedBroker, name: "ResourceName"}:       "DescribeConfigs",
		{}: `ApiVersions SASLHandshake SASLAuthenticate Metadata DescribeCluster DescribeTopicPartitions FindCoordinator DescribeQuorum
			CreateTopics DeleteTopics CreatePartitions AlterConfigs IncrementalAlterConfigs ListConfigResources WriteTxnMarkers ShareAcknowledge
			AlterPartitionAssignments ListPartitionReassignments ElectLeaders ListGroups ListTransactions DescribeLogDirs
			CreateACLs DescribeACLs DeleteACLs DescribeClientQuotas AlterClientQuotas DescribeUserSCRAMCredentials AlterUserSCRAMCredentials`,
	} {
		for name := range strings.FieldsSeq(names) {
			targets[name] = want
		}
	}
	for key, api := range newAPITable(new(Config)) {
		for version := api.min; version <= api.max; version++ {
			want, listed := targets[kmsg.NameForKey(key)]
			if kmsg.Key(key) == kmsg.Fetch && fetchesByID(version) || kmsg.Key(key) == kmsg.ShareFetch {
				want.name, want.topicID[0] = "", 1
			}
			req := kmsg.RequestForKey(key)
			nameFields(reflect.ValueOf(req).Elem(), "")
			req.SetVersion(version)
			body, h := encodeRequest(req)[4+headerBytes:], header{key: key, version: version}
			if got, complete := readTarget(h, body); !listed || !complete || got != want {
				t.Errorf("%s v%d: target %+v, want %+v; listed = %v", kmsg.NameForKey(key), version, got, want, listed)
			}
			for n := range body {
				if got, complete := readTarget(h, body[:n]); complete && got != want && want.kind != namedBroker {
					t.Errorf("%s v%d: the first %d bytes give the target %+v", kmsg.NameForKey(key), version, n, got)
				}
			}
		}
	}
}

func FuzzReadTarget(f *testing.F) {
	f.Add(int16(kmsg.Produce), int16(9), produceFrame(1, 1, 10)[4+headerBytes:])
	f.Add(int16(kmsg.DescribeConfigs), int16(4), []byte{0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x07, 2, 1, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, key, version int16, prefix []byte) {
		if kmsg.RequestForKey(key) == nil {
			return
		}
		if got, _ := readTarget(header{key: key, version: version}, prefix); !bytes.Contains(prefix, []byte(got.name)) {
			t.Errorf("the name %q is not in the request", got.name)
		}
	})
}
