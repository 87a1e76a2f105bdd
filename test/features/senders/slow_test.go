//go:build integration

package senders

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The sizes are a sixteenth of the defaults, and of a shipper's batch of 9 MB.
const (
	budgetFlag  = "--memory-budget=4MiB"
	requestFlag = "--max-request-bytes=1MiB"
	recordFlag  = "--max-record-bytes=900KiB"
	largeBytes  = 560_000
	smallBytes  = 10_000
	slowRate    = 32 << 10 // bytes per second
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// A sendFunc makes one attempt to store text. It returns false for a status that asks for a retry, and
// an error if it could not read one.
type sendFunc func(c *nodetest.Cluster, dial dialFunc, text string) (isStored bool, _ error)

// slowConn passes on what is written at slowRate. Write returns at once, because an HTTP/2 client
// holds a mutex while it writes, which would stop virtual time.
type slowConn struct {
	net.Conn
	pieces chan []byte
	stop   context.CancelFunc
}

func newSlowConn(nc net.Conn) *slowConn {
	ctx, stop := context.WithCancel(context.Background())
	c := &slowConn{Conn: nc, pieces: make(chan []byte, 1000), stop: stop}
	go func() {
		for {
			select {
			case piece := <-c.pieces:
				_, _ = nc.Write(piece) // the sender's next read fails too
				time.Sleep(time.Duration(len(piece)) * time.Second / slowRate)
			case <-ctx.Done():
				return
			}
		}
	}()
	return c
}

func (c *slowConn) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(slices.Clone(b), slowRate) {
		c.pieces <- piece
	}
	return len(b), nil
}

func (c *slowConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

// httpSender describes a POST request.
type httpSender struct {
	path      string
	header    http.Header
	encode    func(text string) string // nil sends the text
	isChunked bool
	isHTTP2   bool
}

func (s httpSender) send(c *nodetest.Cluster, dial dialFunc, text string) (bool, error) {
	if s.encode != nil {
		text = s.encode(text)
	}
	request, err := http.NewRequest(http.MethodPost, c.URL(0)+s.path, strings.NewReader(text))
	if err != nil {
		return false, err
	}
	if s.header != nil {
		request.Header = s.header.Clone()
	}
	if s.isChunked {
		request.ContentLength = -1
	}
	transport := &http.Transport{DialContext: dial, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!s.isHTTP2)
	transport.Protocols.SetUnencryptedHTTP2(s.isHTTP2)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusOK:
		return true, err
	case response.StatusCode == http.StatusTooManyRequests, response.StatusCode == http.StatusServiceUnavailable:
		return false, err
	default:
		return false, fmt.Errorf("status %d: %.200s", response.StatusCode, body)
	}
}

func compress(text string) string {
	var b strings.Builder
	z, _ := gzip.NewWriterLevel(&b, gzip.NoCompression)
	_, _ = io.WriteString(z, text)
	_ = z.Close()
	return b.String()
}

// padded returns an encoder whose JSON is as long as the text, but whose content is small.
func padded(json string) func(string) string {
	return func(text string) string { return json + strings.Repeat(" ", len(text)) }
}

func sendKafka(c *nodetest.Cluster, dial dialFunc, text string) (bool, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(0).KafkaAddr), kgo.Dialer(dial), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return false, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	err = client.ProduceSync(ctx, &kgo.Record{Topic: "logs", Value: []byte(text)}).FirstErr() // it retries by itself
	return err == nil, err
}

// sendBinary speaks the protocol of docs/internals/wire.md, section 4.
func sendBinary(c *nodetest.Cluster, dial dialFunc, text string) (bool, error) {
	const headerBytes, opStartup, opProduce, opProduced = 13, 1, 4, 5
	nc, err := dial(context.Background(), "tcp", c.Broker(0).BinaryAddr)
	if err != nil {
		return false, err
	}
	defer nc.Close()
	exchange := func(op byte, body []byte) (responseOp byte, _ error) {
		frame := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 1, op}, uint32(len(body)))
		frame = binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(frame))
		if _, err := nc.Write(append(frame, body...)); err != nil {
			return 0, err
		}
		var header [headerBytes]byte
		_, err := io.ReadFull(nc, header[:])
		return header[4], err
	}
	if _, err := exchange(opStartup, nil); err != nil {
		return false, err
	}
	body := binary.BigEndian.AppendUint32([]byte("\x00\x04logs"), uint32(len(text)))
	op, err := exchange(opProduce, append(body, text...))
	return op == opProduced, err
}

func randomText(n int) string {
	b := make([]byte, n/4*3)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return base64.StdEncoding.EncodeToString(b)
}

func startBroker(t *testing.T) *nodetest.Cluster {
	c := nodetest.StartCluster(t, 1, budgetFlag, requestFlag, recordFlag)
	c.Broker(0).Create("logs", 1)
	return c
}

func TestSlowUploadsLeaveRoomAndComplete(t *testing.T) {
	const messages = "/v1/topic/logs/messages"
	sqsHeader := http.Header{"X-Amz-Target": {"AmazonSQS.ListQueues"}, "Content-Type": {"application/x-amz-json-1.0"}}
	for _, port := range []struct {
		name    string
		uploads int // more than fit into the pool
		send    sendFunc
	}{
		{"fast path", 12, httpSender{path: messages}.send},
		{"chunked", 12, httpSender{path: messages, isChunked: true}.send},
		{"HTTP2", 12, httpSender{path: messages, isHTTP2: true}.send},
		{"gzip", 12, httpSender{path: messages, encode: compress, header: http.Header{"Content-Encoding": {"gzip"}}}.send},
		{"writes", 12, httpSender{path: "/v1/topic/logs/writes", encode: padded(`[{"record":{"value":1}}]`)}.send},
		{"transactions", 12, httpSender{path: "/v1/transactions", encode: padded(`{"topic":"logs","value":1}`)}.send},
		{"SQS", 24, httpSender{path: "/", header: sqsHeader, encode: padded(`{}`)}.send},
		{"registry", 24, httpSender{path: "/registry/subjects/s/versions", encode: padded(`{"schema":"\"int\""}`)}.send},
		{"Kafka", 12, sendKafka},
		{"binary", 12, sendBinary},
	} {
		t.Run(port.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { testSlowUploads(t, port.uploads, port.send) })
		})
	}
}

func testSlowUploads(t *testing.T, uploads int, send sendFunc) {
	c := startBroker(t)
	large, small := randomText(largeBytes), randomText(smallBytes)
	dialSlowly := func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := c.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return newSlowConn(nc), nil
	}
	end := time.Now().Add(15 * time.Minute)
	var senders sync.WaitGroup
	for range uploads {
		senders.Go(func() {
			for time.Now().Before(end) {
				isStored, err := send(c, dialSlowly, large)
				if err != nil {
					t.Errorf("a large request: %v", err)
				}
				if isStored || err != nil {
					return
				}
				time.Sleep(time.Second)
			}
			t.Error("a large request never succeeded")
		})
	}
	done := make(chan struct{})
	go func() {
		senders.Wait()
		close(done)
	}()
	for {
		began := time.Now()
		isStored, err := send(c, c.Dial, small)
		if waited := time.Since(began); !isStored || waited > 500*time.Millisecond {
			t.Errorf("a small request: stored %v after %s: %v", isStored, waited, err)
			<-done
		}
		select {
		case <-done:
			return
		case <-time.After(2 * time.Second):
		}
	}
}

func TestStalledUploadsDelayNobody(t *testing.T) {
	for name, fields := range map[string]string{"fast path": "", "net/http": "Traceparent: p\r\n"} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := startBroker(t)
				large := randomText(largeBytes)
				request := fmt.Sprintf("POST /v1/topic/logs/messages HTTP/1.1\r\nHost: b\r\n%sContent-Length: %d\r\n\r\n%s", fields, len(large), large)
				statuses := make(chan int, 5)
				for range cap(statuses) {
					nc, err := c.Dial(t.Context(), "tcp", c.Broker(0).ClientAddr)
					if err != nil {
						t.Fatal(err)
					}
					defer nc.Close()
					_, _ = io.WriteString(nc, request[:len(request)-1])
					go func() {
						if response, err := http.ReadResponse(bufio.NewReader(nc), nil); err == nil {
							statuses <- response.StatusCode
						}
					}()
				}
				time.Sleep(time.Minute)
				if len(statuses) > 0 {
					t.Fatalf("a stalled upload got %d before the read timeout", <-statuses)
				}
				began := time.Now()
				c.API(t).Want(http.StatusOK, "POST /v1/topic/logs/messages", large)
				if waited := time.Since(began); waited > 2*time.Second {
					t.Errorf("a complete request waited for %s", waited)
				}
				if status := <-statuses; status != http.StatusRequestTimeout {
					t.Errorf("a stalled upload got %d", status)
				}
			})
		})
	}
}

// The disk has no space for the spool's file. Of the stalled bodies, some fill the spool's memory and
// the others the pool.
func TestStalledUploadsOutsideTheSpoolYieldToOthers(t *testing.T) {
	const size = 2_250_000
	large := messagesRoute.body + strings.Repeat(" ", size-len(messagesRoute.body))
	for name, fields := range map[string]string{
		"fast path": fmt.Sprintf("Content-Length: %d\r\n\r\n", size),
		"net/http":  fmt.Sprintf("Traceparent: p\r\nContent-Length: %d\r\n\r\n", size),
		"chunked":   fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", size),
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := nodetest.StartCluster(t, 1, "--memory-budget=16MiB", "--max-request-bytes=4MiB")
				c.Broker(0).Create("logs", 1)
				c.Machine(0).SetFreeSpace(4 << 20)
				time.Sleep(5 * time.Second)
				statuses := make(chan int, 12)
				for c.Broker(0).Metric(bodyPool) < 11_000_000 {
					nc, err := c.Dial(t.Context(), "tcp", c.Broker(0).ClientAddr)
					if err != nil {
						t.Fatal(err)
					}
					defer nc.Close()
					_, _ = io.WriteString(nc, "POST /v1/topic/logs/messages HTTP/1.1\r\nHost: b\r\n"+fields+large[:size-1])
					go func() {
						if response, err := http.ReadResponse(bufio.NewReader(nc), nil); err == nil {
							statuses <- response.StatusCode
						}
					}()
					time.Sleep(time.Second)
				}
				time.Sleep(30 * time.Second)
				if len(statuses) > 0 {
					t.Fatalf("a stalled upload got %d although nobody waited", <-statuses)
				}
				began := time.Now()
				c.API(t).Want(http.StatusOK, "POST "+messagesRoute.path, large)
				if waited := time.Since(began); waited > 2*time.Second {
					t.Errorf("a complete request waited for %s", waited)
				}
				if status := <-statuses; status != http.StatusRequestTimeout {
					t.Errorf("a stalled upload got %d", status)
				}
			})
		})
	}
}

// pausingConn holds back the end of a large write until resume is closed.
type pausingConn struct {
	net.Conn
	resume <-chan struct{}
}

func (c pausingConn) Write(b []byte) (int, error) {
	const sent = 200_000
	if len(b) <= sent {
		return c.Conn.Write(b)
	}
	_, _ = c.Conn.Write(b[:sent])
	<-c.resume
	n, err := c.Conn.Write(b[sent:])
	return sent + n, err
}

func TestPausedBinaryFramesDelayNobody(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		large := randomText(largeBytes)
		resume := make(chan struct{})
		dialPausing := func(ctx context.Context, network, addr string) (net.Conn, error) {
			nc, err := c.Dial(ctx, network, addr)
			return pausingConn{nc, resume}, err
		}
		store := func(send sendFunc, dial dialFunc) {
			if isStored, err := send(c, dial, large); !isStored {
				t.Errorf("a request was not stored: %v", err)
			}
		}
		const paused = 12
		var senders sync.WaitGroup
		for range paused {
			senders.Go(func() { store(sendBinary, dialPausing) })
		}
		time.Sleep(time.Second)
		began := time.Now()
		store(sendBinary, c.Dial)
		store(httpSender{path: "/v1/topic/logs/messages"}.send, c.Dial)
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("complete requests waited for %s", waited)
		}
		close(resume)
		senders.Wait()
		records := c.Broker(0).Stored("logs", 0)
		for i, record := range records {
			if string(record.Value) != large {
				t.Errorf("record %d has changed", i)
			}
		}
		if len(records) != paused+2 {
			t.Errorf("%d records were stored", len(records))
		}
	})
}

func TestSmallSlowUploadOutlastsWaitingOnes(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		var senders sync.WaitGroup
		trickle := func(size int) (status int) {
			nc, err := c.Dial(t.Context(), "tcp", c.Broker(0).ClientAddr)
			if err != nil {
				t.Error(err)
				return 0
			}
			defer nc.Close()
			_, _ = fmt.Fprintf(nc, "POST /v1/topic/logs/messages HTTP/1.1\r\nHost: b\r\nContent-Length: %d\r\n\r\n", size)
			for range 40 {
				_, _ = nc.Write(make([]byte, size/40))
				time.Sleep(time.Second)
			}
			response, err := http.ReadResponse(bufio.NewReader(nc), nil)
			if err != nil {
				t.Error(err)
				return 0
			}
			return response.StatusCode
		}
		for range 8 {
			senders.Go(func() { trickle(largeBytes) })
		}
		if status := trickle(40_000); status != http.StatusOK {
			t.Errorf("a steady upload of 1 kB/s got %d", status)
		}
		senders.Wait()
	})
}

// fillPool starts Kafka requests that reserve largeBytes each, and break off after 35 s. Five of them
// leave no room for another large request.
func fillPool(t *testing.T, c *nodetest.Cluster, requests int) (wait func()) {
	const seconds = 35
	produce := &kmsg.ProduceRequest{Version: 8, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "logs"}}}
	produce.Topics[0].Partitions = []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, largeBytes)}}
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, produce, 1)
	var senders sync.WaitGroup
	for range requests {
		nc, err := c.Dial(t.Context(), "tcp", c.Broker(0).KafkaAddr)
		if err != nil {
			t.Fatal(err)
		}
		senders.Go(func() {
			defer nc.Close()
			for piece := range slices.Chunk(frame[:len(frame)-1], len(frame)/seconds+1) {
				_, _ = nc.Write(piece)
				time.Sleep(time.Second)
			}
		})
	}
	synctest.Wait()
	if used := c.Broker(0).Metric(bodyPool); int(used) < min(requests, 5)*largeBytes {
		t.Errorf("the requests hold only %.0f bytes", used)
	}
	return senders.Wait
}

// The sizes are a sixteenth of 500 records of 1 kB, and of 1.2 MB of shared produce calls.
func TestTransactionsAndWritesPassSlowUploads(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		large := randomText(largeBytes)
		var senders sync.WaitGroup
		defer senders.Wait()
		for range 8 {
			transport := newTransport(t, c, framings[0])
			senders.Go(func() { framings[0].post(transport, c.URL(0)+"/v1/topic/logs/messages", large, largeBytes/30) })
		}
		check := func(beside string) {
			for _, framing := range framings {
				for route, size := range map[route]int{transactionRoute: 32 * kB, writesRoute: 75 * kB} {
					began := time.Now()
					body := framing.encode(route.body + strings.Repeat(" ", size))
					outcome := framing.post(newTransport(t, c, framing), c.URL(0)+route.path, body, 100*mB)
					if waited := time.Since(began); outcome != "200 OK" || waited > time.Second {
						t.Errorf("%s, %s, beside %s: got %s after %s", route.path, framing.name, beside, outcome, waited)
					}
				}
			}
		}
		time.Sleep(10 * time.Second)
		check("HTTP uploads")
		defer fillPool(t, c, 8)()
		check("Kafka requests")
	})
}

func TestWaitForMemoryEndsBeforeTheClientsTimeout(t *testing.T) {
	const messages = "POST /v1/topic/logs/messages"
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		large := randomText(largeBytes)
		defer fillPool(t, c, 5)()
		for name, header := range map[string][]string{"fast path": nil, "net/http": {"Traceparent", "p"}} {
			began := time.Now()
			c.API(t).Want(http.StatusTooManyRequests, messages, large, append(header, "Client-Timeout", "10000")...)
			if waited := time.Since(began); waited < 9*time.Second || waited >= 10*time.Second {
				t.Errorf("%s: rejected after %s", name, waited)
			}
		}
		c.API(t).Want(http.StatusOK, messages, large) // it waits for 17 s
	})
}

// Otherwise each attempt of a sender with a short timeout would add a copy.
func TestAbandonedUploadIsNotStoredLater(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		large := randomText(largeBytes)
		awaitOthers := fillPool(t, c, 5)
		c.Broker(0).Create("abandoned", 1)
		for _, header := range []http.Header{{}, {"Traceparent": {"p"}}} { // the fast path, and net/http
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, c.URL(0)+"/v1/topic/abandoned/messages", strings.NewReader(large))
			request.Header = header
			if _, err := newTransport(t, c, framings[0]).RoundTrip(request); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want a timeout while the upload waits for memory", err)
			}
		}
		awaitOthers()
		time.Sleep(time.Minute)
		if topic := c.API(t).Want(http.StatusOK, "GET /v1/topics/abandoned", ""); !strings.Contains(topic.Body, `"highWatermark":0`) {
			t.Errorf("an abandoned upload was stored: %s", topic.Body)
		}
	})
}

func TestRequestThatFollowsAWaitingUploadIsServed(t *testing.T) {
	const head = "POST /v1/topic/logs/messages HTTP/1.1\r\nHost: broker\r\nContent-Length: %d\r\n\r\n%s"
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		defer fillPool(t, c, 5)()
		conn, err := newTransport(t, c, framings[0]).DialContext(t.Context(), "tcp", strings.TrimPrefix(c.URL(0), "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, body := range []string{randomText(largeBytes), "small"} {
			fmt.Fprintf(conn, head, len(body), body)
			time.Sleep(time.Second)
		}
		responses := bufio.NewReader(conn)
		for i := range 2 {
			response, err := http.ReadResponse(responses, nil)
			if err != nil || response.StatusCode != http.StatusOK {
				t.Fatalf("request %d: got %v and error %v", i, response, err)
			}
			response.Body.Close()
		}
	})
}

func TestHalfClosingSenderWaitsForMemory(t *testing.T) {
	const request = "POST /v1/topic/logs/messages HTTP/1.1\r\nHost: broker\r\nContent-Length: %d\r\n\r\n%s"
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		defer fillPool(t, c, 5)()
		conn, err := newTransport(t, c, framings[0]).DialContext(t.Context(), "tcp", strings.TrimPrefix(c.URL(0), "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		body := randomText(largeBytes)
		fmt.Fprintf(conn, request, len(body), body)
		if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
			t.Fatal(err)
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("got %v and error %v", response, err)
		}
		response.Body.Close()
	})
}

func TestGoClientLearnsThatItWaitedInVain(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		large := randomText(largeBytes)
		defer fillPool(t, c, 5)()
		producer, err := c.Client(client.Config{}).Producer(client.ProducerConfig{Compression: client.None, Timeout: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close(t.Context())
		_, err = producer.Send(t.Context(), client.Record{Topic: "logs", Value: []byte(large)})
		if !errors.Is(err, client.ErrNotWritten) {
			t.Errorf("got %v, want an error for a record that was not written", err)
		}
	})
}
