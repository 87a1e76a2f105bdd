//go:build integration || faults

package delivery

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// consumer sends each operation to the cluster and applies it to the model.
type consumer struct {
	*sequence
	member
	id         string
	registered bool
	lastAck    string    // the last poll id acknowledged, for a repeated request
	last       *response // of the last poll; nil if it was empty or lost

	wasSentRecords bool // since it registered; also set if a poll had no response
}

// step performs one random operation.
func (c *consumer) step() {
	switch n := c.rand.IntN(100); {
	case !c.registered, n < 4:
		c.restart()
	case n < 56:
		c.randomPoll()
	case n < 76:
		c.commit()
	case n < 83:
		c.commitOffset()
	case n < 95:
		c.randomNack()
	default:
		c.leave()
	}
}

func (c *consumer) call(verb, query, body string) nodetest.Response {
	return c.send("/v1/consumer/"+verb+"?consumerId="+c.id+query, body)
}

// restart models a crash: the consumer forgets everything and registers again.
func (c *consumer) restart() {
	c.release()
	c.lastAck, c.last = "none", nil
	c.explicit = c.onClientPort
	c.wasSentRecords = false
	query := "&topic=" + topic + "&group=" + c.name
	if !c.onClientPort {
		query += "&onNewGroup=startFromEarliest"
	}
	nodetest.AwaitWithin(c.t, patience, "registration", func() bool {
		return c.call("register", query, "").Status == http.StatusOK
	})
	c.registered = true
}

// chooseAck picks the ack parameter of a request and applies it to the model. named lists the
// records of the response that it names for the first time.
func (c *consumer) chooseAck() (query string, named []record) {
	switch n := c.rand.IntN(10); {
	case n < 4:
		c.ackImplicitly()
		return "", nil
	case n < 6:
		return "&ack=none", nil
	case n < 9 && len(c.held) > 0:
		i := c.rand.IntN(len(c.held))
		c.lastAck, named = c.held[i].id, c.held[i].records
		c.ack(i)
	}
	return "&ack=" + c.lastAck, named
}

func (c *consumer) randomPoll() {
	query := ""
	// Any other ack would end implicit mode, so most polls in that mode have none.
	switch {
	case c.explicit || c.oneIn(6):
		query, _ = c.chooseAck()
	case c.oneIn(4):
		query = "&ack=none"
		c.release()
	default:
		c.ackImplicitly()
	}
	if query == "" || c.oneIn(2) {
		c.release()
	}
	for _, r := range c.held {
		query += "&ahead=" + r.id
	}
	if c.oneIn(3) {
		query += "&wait=20ms"
	}
	r := c.poll(fmt.Sprintf("%s&maxRecords=%d", query, 1+c.rand.IntN(4)))
	c.last, c.lost = nil, nil
	switch {
	case r == nil:
	case c.oneIn(8):
		c.logf("    lost by a proxy")
		c.lost = r.records
	default:
		c.held, c.last = append(c.held, r), r
	}
}

// poll sends a poll and checks its records. It returns nil if there are none.
func (c *consumer) poll(query string) *response {
	reply := c.call("poll", query, "")
	c.observeMode(query, reply)
	if reply.Status != http.StatusOK {
		c.recoverFrom(reply)
		return nil
	}
	var batches []struct {
		Partition, Deliveries int
		Records               []struct{ Offset int }
	}
	c.must(json.Unmarshal([]byte(reply.Body), &batches))
	r := &response{id: reply.Header.Get("Skein-Poll-Id")}
	for _, b := range batches {
		for _, rec := range b.Records {
			r.records = append(r.records, record{b.Partition, rec.Offset, b.Deliveries > 1})
		}
	}
	c.logf("    %s: %v", r.id, r.records)
	c.must(c.checkDelivery(r.records))
	return r
}

// observeMode checks rule 4, and ends implicit mode after a successful poll that named a response.
func (c *consumer) observeMode(query string, reply nodetest.Response) {
	hasAck := strings.Contains(query, "&ack=")
	namesResponse := strings.Contains(query, "&ahead=") || hasAck && !strings.Contains(query, "&ack=none")
	switch reply.Status {
	case http.StatusBadRequest:
		if hasAck || !c.wasSentRecords {
			c.t.Fatal("a poll was rejected although it owed no ack")
		}
	case http.StatusNoContent:
		c.explicit = c.explicit || namesResponse
	case http.StatusOK:
		c.explicit = c.explicit || namesResponse
		c.wasSentRecords = true
	default:
		c.wasSentRecords = true
	}
}

// recoverFrom handles the failure of a request that releases records. An implicit-mode consumer no
// longer knows which response is its last, so it has to register again.
func (c *consumer) recoverFrom(reply nodetest.Response) {
	if reply.Status == http.StatusConflict || reply.Status != http.StatusNoContent && !c.explicit {
		c.registered = false
	}
}

func (c *consumer) commit() {
	query, named := c.chooseAck()
	reply := c.call("commit", query, "")
	switch {
	case query == "&ack=none":
		c.release()
		c.recoverFrom(reply)
	case reply.Status != http.StatusNoContent:
	case query == "" && c.explicit:
		c.t.Fatal("a commit without an ack succeeded in explicit mode")
	case reply.Header.Get("Skein-Refused") == "":
		c.confirm(named...)
	}
}

// pickHeld returns a random held response, or nil if there is none or it has no records left.
func (c *consumer) pickHeld() *response {
	if len(c.held) > 0 {
		if r := c.held[c.rand.IntN(len(c.held))]; len(r.records) > 0 {
			return r
		}
	}
	return nil
}

func (c *consumer) commitOffset() {
	from := c.pickHeld()
	if from == nil {
		return
	}
	r := from.records[c.rand.IntN(len(from.records))]
	if r.retry {
		return
	}
	query := ""
	if c.oneIn(2) {
		query = "&ack=" + from.id
	}
	c.ackThrough(r)
	body := fmt.Sprintf(`{"positions":[%s],"records":[]}`, position(r.partition, r.offset+1))
	if c.call("commit", query, body).Status == http.StatusNoContent {
		c.confirm(r)
	}
}

func (c *consumer) randomNack() {
	from := c.pickHeld()
	if from == nil {
		return
	}
	n, fields := len(from.records), ""
	if c.oneIn(2) {
		n, fields = 1, fmt.Sprintf(`,"records":[%s]`, position(from.records[0].partition, from.records[0].offset))
	}
	if needsID := fields == "" && (c.explicit || from != c.last); needsID || c.oneIn(2) {
		fields += fmt.Sprintf(`,"ack":%q`, from.id)
	}
	succeeded := c.call("nack", "", `{"delay":"0"`+fields+"}").Status == http.StatusNoContent
	c.nack(from, n, succeeded)
	if !succeeded {
		c.registered = false // acknowledging the response now would cover the failed records
	}
}

func position(partition, offset int) string {
	return fmt.Sprintf(`{"topic":%q,"partition":%d,"offset":%d}`, topic, partition, offset)
}

func (c *consumer) leave() {
	query := "&commit=false"
	if !c.oneIn(4) {
		query, _ = c.chooseAck()
	}
	c.call("goodbye", query, "")
	c.registered = false
}

// consume polls once as a well-behaved consumer, which acknowledges every response by id.
func (c *consumer) consume() {
	if !c.registered {
		c.restart()
	}
	c.release()
	if r := c.poll("&ack=" + c.lastAck); r != nil {
		c.lastAck = r.id
		c.ackRecords(r.records...)
	}
}
