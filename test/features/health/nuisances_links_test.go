//go:build integration

package health

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func linkNuisances() []nuisance {
	return []nuisance{standbyStalls(), sourceBrokerHangs(), sourceRecreatesTopic(), deadLetterTopicIsAMirror()}
}

func linksFile(source *nodetest.Cluster, topics string, jobs bool) string {
	const link = "links: [{name: main, servers: '%s:9092', http-servers: %q, topics: %s, schema-registry: false, jobs: %t}]"
	return fmt.Sprintf(link, source.Host(0), source.URL(0), topics, jobs)
}

// checkLink passes if each mirror of a cluster has reached its source within the last seconds.
func checkLink(api *nodetest.API) error {
	r, err := send(api, "GET /v1/links", "")
	if err != nil {
		return err
	}
	var links []report.Link
	if err := json.Unmarshal([]byte(r.Body), &links); err != nil {
		return err
	}
	isBehind := func(p report.Partition) bool { return p.Problem != "" || time.Since(p.Contact) > patience }
	hasBehind := func(t report.Topic) bool {
		return len(t.Partitions) == 0 || slices.ContainsFunc(t.Partitions, isBehind)
	}
	if topics := links[0].Topics; len(topics) == 0 || slices.ContainsFunc(topics, hasBehind) {
		return fmt.Errorf("the link is behind: %s", r.Body)
	}
	return nil
}

// standbyStalls has a standby that copies topics and jobs, and then stops reading responses. Its
// connections time out and return, so the source sees both a stalled and a dead standby.
func standbyStalls() nuisance {
	var standby *nodetest.API
	var stall stall
	return nuisance{
		name: "standby-stalls", strict: true, lasts: 40 * time.Second,
		prepare: func(s *scene) {
			p := s.newProcess()
			setup := nodetest.Setup{Configure: func(cfg *node.Config) { cfg.DialSource = stall.wrap(p.dial) }}
			file := s.stage.writeFile("standby.yaml", linksFile(s.Cluster, fmt.Sprintf("[%s, %s]", eventsTopic, tasksTopic), true))
			standby = nodetest.StartClusterWithSetup(s.t, 1, setup, "--links-file="+file).API(s.t)
			s.expect("the first copy", func(*scene) error { return checkLink(standby) })
		},
		start: func(*scene) { stall.isOn.Store(true) },
		named: func(*scene) error {
			r, _ := send(standby, "GET /v1/links", "")
			return contains("the standby's status", r.Body, `"problem"`, "the source")
		},
		cure:     func(*scene) { stall.isOn.Store(false) },
		caughtUp: func(*scene) error { return checkLink(standby) },
	}
}

// A stall makes connections stop reading.
type stall struct{ isOn atomic.Bool }

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

func (st *stall) wrap(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		closed := make(chan struct{})
		return &stallingConn{Conn: conn, stall: st, closed: closed, markClosed: sync.OnceFunc(func() { close(closed) })}, nil
	}
}

type stallingConn struct {
	net.Conn
	stall      *stall
	closed     chan struct{}
	markClosed func()
	deadline   atomic.Pointer[time.Time] // for reads
}

func (c *stallingConn) Read(b []byte) (int, error) {
	for c.stall.isOn.Load() {
		if deadline := c.deadline.Load(); deadline != nil && !deadline.IsZero() && !time.Now().Before(*deadline) {
			return 0, os.ErrDeadlineExceeded
		}
		if wait.For(c.closed, time.Second) {
			return 0, net.ErrClosed
		}
	}
	return c.Conn.Read(b)
}

func (c *stallingConn) SetReadDeadline(t time.Time) error {
	c.deadline.Store(&t)
	return c.Conn.SetReadDeadline(t)
}

func (c *stallingConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}

// A linkSource is another cluster, of which the run's cluster mirrors two topics. Bystanders write to
// goodMirror there, and read it here.
type linkSource struct {
	*nodetest.Cluster
	api *nodetest.API // of its first broker
}

const goodMirror, badMirror = "mirrored", "troubled"

func (src *linkSource) create(topic string) {
	src.api.Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, sharedPartitions))
	for p := range sharedPartitions {
		src.api.Want(200, fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, p), "1")
	}
}

func (src *linkSource) nuisance(name string, size int) nuisance {
	return nuisance{
		name: name, uses: []string{"link"},
		setup: func(st *stage) {
			src.Cluster = nodetest.StartCluster(st.t, size)
			src.api = src.API(st.t).At(src.URL(0))
			src.create(goodMirror)
			src.create(badMirror)
			st.flags = append(st.flags, "--links-file="+st.writeFile("links.yaml", linksFile(src.Cluster, "['*']", false)))
			dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
				return src.Network.Dial(ctx, linkHost, addr)
			}
			st.configure = append(st.configure, func(cfg *node.Config) { cfg.DialSource = dial })
		},
		prepare: func(s *scene) {
			s.expect("the first copy", func(*scene) error { return checkLink(s.operator) })
			produce := func(_ context.Context, _, value string) error {
				_, err := send(src.api, "POST /v1/topic/"+goodMirror+"/messages?partition=0", value)
				return err
			}
			s.guests = append(s.guests,
				bystander{name: "source-producer", topic: goodMirror, produce: produce},
				bystander{name: "mirror-reader", topic: goodMirror, consume: readPages(s.bystanders.api, goodMirror, "")},
			)
		},
		caughtUp: func(s *scene) error { return checkLink(s.operator) },
	}
}

// linkHost is the address of all links in the network of their source.
const linkHost = "127.0.4.1"

// sourceBrokerHangs cuts the link off from one broker of its source. Only that one's partitions wait.
func sourceBrokerHangs() nuisance {
	src := &linkSource{}
	n := src.nuisance("source-broker-hangs", 3)
	n.lasts = time.Minute
	n.start = func(s *scene) {
		info := nodetest.Decode[core.TopicInfo](s.t, src.api.Want(200, "GET /v1/topics/"+goodMirror, ""))
		other := (int(*info.Logs[0].Leader) + 1 + s.rng.IntN(2)) % src.Size()
		src.Network.Cut(linkHost, src.Host(other))
	}
	n.named = shows("GET /v1/links", "fetch from broker")
	n.cure = func(*scene) { src.Network.Heal() }
	return n
}

// sourceRecreatesTopic stops one mirror for good.
func sourceRecreatesTopic() nuisance {
	src := &linkSource{}
	n := src.nuisance("source-recreates-a-topic", 1)
	n.lasts = 20 * time.Second
	n.start = func(*scene) {
		src.api.Want(204, "DELETE /v1/topics/"+badMirror, "")
		src.create(badMirror)
	}
	n.named = shows("GET /v1/links", "deleted and recreated")
	n.cure = func(s *scene) { s.do("DELETE /v1/topics/"+badMirror, "") }
	n.caughtUp = all(n.caughtUp, shows("GET /v1/topics/"+badMirror, `"highWatermark":1`))
	return n
}

// deadLetterTopicIsAMirror lets a link take the name of a queue's dead-letter topic, which then rejects
// writes. The queue's other jobs go on.
func deadLetterTopicIsAMirror() nuisance {
	const topic, queue, letters = "mail", "mail-worker", "mail-letters"
	const jobs = 100
	src := &linkSource{}
	n := src.nuisance("dead-letter-topic-rejects", 1)
	n.lasts = 10 * time.Second
	n.prepare = func(s *scene) {
		s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, topic))
		s.do("PUT /v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],"deadLetterTopic":%q}`, topic, letters))
		s.addWorker(queue, topic)
	}
	n.start = func(s *scene) {
		src.create(letters)
		s.expect("mirroring", succeeds("GET /v1/topics/"+letters, ""))
		s.do("POST /v1/topic/"+topic+"/messages", strings.Repeat("\"poison\"\n", jobs), "Content-Type", "application/x-ndjson")
	}
	n.named = shows("GET /v1/queues/"+queue, "is a mirror of link")
	n.cure = func(s *scene) {
		s.do("PATCH /v1/queues/"+queue, fmt.Sprintf(`{"deadLetterTopic":"local-%s"}`, letters))
	}
	n.caughtUp = func(s *scene) error {
		r, err := send(s.operator, "GET /v1/topics/local-"+letters, "")
		if err != nil {
			return err
		}
		written := 0
		for _, p := range nodetest.Decode[core.TopicInfo](s.t, r).Logs {
			written += int(p.HighWatermark)
		}
		if written < jobs {
			return fmt.Errorf("%d of %d dead letters are written", written, jobs)
		}
		return nil
	}
	return n
}
