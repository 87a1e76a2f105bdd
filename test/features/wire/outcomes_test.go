//go:build cluster

package wire

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// errorOf reads an ERROR frame on a stream, and returns its code and text.
func errorOf(t testing.TB, r io.Reader, stream uint16) (code byte, text string) {
	t.Helper()
	id, op, body, err := harness.ReadFrame(r)
	if err != nil || id != stream || op != harness.OpError || len(body) < 1 || len(body) > 512 {
		t.Fatalf("stream %d, op %d, %q, %v; want ERROR on %d", id, op, body, err, stream)
	}
	return body[0], string(body[1:])
}

// startupSoon is startup once the port is open.
func startupSoon(t testing.TB, b *harness.Broker) net.Conn {
	t.Helper()
	harness.Eventually(t, patience, "the binary door is open", func() bool {
		conn, err := net.DialTimeout("tcp", b.Addr(harness.BinaryPort), patience)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	conn := startup(t, b)
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// TestBinaryOutcomes follows the error codes of 4.1 on three brokers that lose each other: codes 1 and 2 for what is not
// written, and code 0 whose text begins "outcome unknown:" for what may be. Nothing of the former is stored, and the
// latter at most once (docs/internals/producing.md). A broker that runs knows a leader of each range, if not one that it can
// reach, so code 2 is for the moments before it does.
func TestBinaryOutcomes(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Env: map[string]string{"SKEIN_PRODUCE_TIMEOUT": "1s"}})
	never := map[string]bool{} // values that are not written
	produce := func(conn net.Conn, key, value string) (byte, string) {
		t.Helper()
		send(t, conn, frame(1, 0, 1, harness.OpProduce, produceBody(key, "t", value)))
		return errorOf(t, conn, 1)
	}

	b := c.Start(t, 0)
	conn := startupSoon(t, b)
	if code, text := produce(conn, "k", "alone"); code != 1 && code != 2 {
		t.Errorf("a broker that has never met the others: error %d %q", code, text)
	}
	never["alone"] = true

	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	b.CreateTopic(t, "t", 3, "")
	keys := map[int]string{} // of partitions that a broker leads
	for i := 0; len(keys) < 3 && i < 1000; i++ {
		key := fmt.Sprint("k", i)
		a := http1(t, b, harness.ProducePort, "POST", "/v1/topic/t/messages?partitionKey="+key, "first", "Accept: application/json")
		var receipts []struct{ Partition int }
		if err := json.Unmarshal([]byte(a.body), &receipts); err != nil || len(receipts) != 1 {
			t.Fatalf("%d %s: %v", a.StatusCode, a.body, err)
		}
		keys[leaderOf(t, b, "t", receipts[0].Partition)] = key
	}
	for leader, key := range keys { // through the leader and through others
		send(t, conn, frame(1, 0, 9, harness.OpProduce, produceBody(key, "t", fmt.Sprint("by ", leader))))
		wantResponse(t, conn, 9)
	}

	c.Pause(1)
	c.Pause(2)
	for n := 0; ; n++ { // a signal takes a moment to stop a process
		send(t, conn, frame(1, 0, 1, harness.OpProduce, produceBody(keys[0], "t", fmt.Sprint("unknown ", n))))
		id, op, body, err := harness.ReadFrame(conn)
		if err == nil && op == harness.OpProduceResponse && n < 1000 {
			continue
		}
		if err != nil || id != 1 || op != harness.OpError || !strings.HasPrefix(string(body), "\x00outcome unknown:") {
			t.Errorf("the followers hang: stream %d, op %d, %q, %v", id, op, body, err)
		}
		break
	}
	if code, text := produce(conn, keys[1], "unknown too"); code != 1 && (code != 0 || !strings.HasPrefix(text, "outcome unknown:")) {
		t.Errorf("the leader hangs: error %d %q", code, text)
	}
	gone := func(what string) {
		t.Helper()
		n := 0
		harness.Eventually(t, patience, what, func() bool {
			n++
			for leader, key := range keys {
				value := fmt.Sprintf("%s, at %d, try %d", what, leader, n)
				switch code, text := produce(conn, key, value); {
				case code == 1:
					never[value] = true
				case code != 0 || !strings.HasPrefix(text, "outcome unknown:"):
					t.Fatalf("%s: error %d %q", value, code, text)
				default:
					return false
				}
			}
			return true
		})
	}
	gone("the others hang")
	c.Resume(1)
	c.Resume(2)
	c.WaitServing(t, time.Minute)
	for _, key := range keys {
		send(t, conn, frame(1, 0, 9, harness.OpProduce, produceBody(key, "t", "after")))
		wantResponse(t, conn, 9)
	}

	c.Kill(1, 2)
	gone("the others are dead")
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	c.WaitWhole(t, time.Minute)
	count := map[string]int{}
	for _, r := range stored(t, b, "t", 0) {
		count[strings.Trim(string(r.Value), `"`)]++
	}
	for value, n := range count {
		if never[value] || n > 1 && value != "first" && value != "after" {
			t.Errorf("%q is stored %d times", value, n)
		}
	}
	if count["after"] != 3 || count["by 0"]+count["by 1"]+count["by 2"] != 3 {
		t.Errorf("what was acknowledged is not there: %v", count)
	}
}
