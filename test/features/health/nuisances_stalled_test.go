//go:build integration

package health

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/node"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// stalledClientNuisances are clients that stop in the middle of a request or a response, and return
// whenever they are disconnected.
func stalledClientNuisances() []nuisance {
	overHTTP := func(request string) func(*scene, string, int) (string, []byte) {
		return func(s *scene, topic string, loop int) (string, []byte) {
			// Of three brokers, two proxy the request.
			return s.clientAddr(loop), httpHead(strings.ReplaceAll(request, "$T", topic))
		}
	}
	return []nuisance{
		unreadResponses("unread-fetches", overHTTP("GET /v1/topic/$T/partitions/0/records?offset=0")),
		unreadResponses("unread-feeds", overHTTP("GET /v1/topic/$T/stream?from=earliest")),
		unreadResponses("unread-jobs", overHTTP("POST /v1/queues/$T/receive?topic=$T&lease=1s&wait=30s")),
		unreadResponses("unread-kafka-fetches", func(s *scene, topic string, loop int) (string, []byte) {
			return s.kafkaAddr(loop), kafkaFrame(fetchOf(topic, 3))
		}),
		unfinishedRequests("unfinished-uploads", func(s *scene, loop int) (string, []byte) {
			head := httpHead("POST /v1/topic/"+eventsTopic+"/messages", "Content-Length: 1000000")
			return s.clientAddr(loop), append(head, strings.Repeat("1", 200_000)...)
		}),
		unfinishedRequests("unfinished-kafka-requests", func(s *scene, loop int) (string, []byte) {
			batch := kmsg.ProduceRequestTopicPartition{Records: make([]byte, 1_000_000)}
			topic := kmsg.ProduceRequestTopic{Topic: eventsTopic, Partitions: []kmsg.ProduceRequestTopicPartition{batch}}
			frame := kafkaFrame(&kmsg.ProduceRequest{Version: 7, Acks: -1, Topics: []kmsg.ProduceRequestTopic{topic}})
			return s.kafkaAddr(loop), frame[:20_000]
		}),
	}
}

// stalledPerBroker clients suffice to fill the budgets that their rows set.
const stalledPerBroker = 24

func unreadResponses(name string, request func(s *scene, topic string, loop int) (addr string, _ []byte)) nuisance {
	o := new(offender)
	deaf := new(deafHost)
	// The bystanders' records are small, and a part of the budget is kept for those.
	readsLargeRecord := func(p *process, broker int) error {
		began := time.Now()
		_, err := send(p.at(broker), "GET /v1/topic/"+name+"-other/partitions/0/records?offset=0", "")
		if took := time.Since(began); err == nil && took > time.Second {
			return fmt.Errorf("it has waited %v for stalled clients", took)
		}
		return err
	}
	return nuisance{
		name:  name,
		flags: []string{"--read-memory-budget=8MiB"},
		uses:  []string{usesDisk, usesAccounts},
		setup: func(st *stage) { st.configure = append(st.configure, deaf.configure) },
		prepare: func(s *scene) {
			s.do("POST /v1/topics", fmt.Sprintf(`{"name":"%s-other","partitions":1,"config":{"maxRecordBytes":100000}}`, name))
			s.do("POST /v1/topic/"+name+"-other/messages", `"`+strings.Repeat("x", 70_000)+`"`)
			s.createTopicOf(name, 3)
			s.do("PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":[%q],"maxDeliveries":0}`, name))
			record := `"` + strings.Repeat("x", 400_000) + `"`
			for i := range 6 {
				s.do(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", name, i%3), record)
			}
		},
		start: func(s *scene) {
			o.launch(s)
			deaf.process.Store(o.process)
			o.repeat(stalledPerBroker*s.Size(), time.Second, func(loop, _ int) error { return o.sendAndWait(request(s, name, loop)) })
		},
		named: allOf(o.got(errDisconnected.Error()), admitsNewcomers(readsLargeRecord)),
		cure:  o.stop,
	}
}

func unfinishedRequests(name string, request func(s *scene, loop int) (addr string, _ []byte)) nuisance {
	o := new(offender)
	return nuisance{
		name:  name,
		flags: []string{"--memory-budget=16MiB"},
		start: func(s *scene) {
			o.launch(s)
			o.repeat(stalledPerBroker*s.Size(), time.Second, func(loop, _ int) error { return o.sendAndWait(request(s, loop)) })
		},
		lasts: 15 * time.Second,
		named: o.got(errDisconnected.Error()),
		cure:  o.stop,
	}
}

func kafkaFrame(request kmsg.Request) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)
}

// fetchOf returns a request that opens a fetch session at offset 0.
func fetchOf(topic string, partitions int) *kmsg.FetchRequest {
	t := kmsg.FetchRequestTopic{Topic: topic}
	for i := range int32(partitions) {
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, PartitionMaxBytes: 1 << 20})
	}
	return &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxBytes: 50 << 20, Topics: []kmsg.FetchRequestTopic{t}}
}

// A deafHost reads nothing, so that the brokers' writes to it block. The in-memory network would buffer them.
type deafHost struct{ process atomic.Pointer[process] }

func (h *deafHost) configure(cfg *node.Config) {
	listen := cfg.Listen
	cfg.Listen = func(addr string) (net.Listener, error) {
		ln, err := listen(addr)
		return deafListener{ln, h}, err
	}
}

type deafListener struct {
	net.Listener
	host *deafHost
}

func (l deafListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	p := l.host.process.Load()
	if err != nil || p == nil || !strings.HasPrefix(conn.RemoteAddr().String(), p.host+":") {
		return conn, err
	}
	full, _ := net.Pipe()
	context.AfterFunc(p.ctx, func() { full.Close() })
	return &deafConn{Conn: conn, full: full, free: 16 << 10}, nil
}

type deafConn struct {
	net.Conn
	full net.Conn // blocks every write
	free int      // bytes in the socket's buffer
}

func (c *deafConn) Write(p []byte) (int, error) {
	c.free -= len(p)
	if c.free < 0 {
		return c.full.Write(p)
	}
	return len(p), nil
}

func (c *deafConn) SetWriteDeadline(t time.Time) error { return c.full.SetWriteDeadline(t) }

func (c *deafConn) Close() error {
	c.full.Close()
	return c.Conn.Close()
}
