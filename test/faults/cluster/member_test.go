//go:build cluster

package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// The styles in which clients consume. Those with "any" send each request to another broker, the others stay with one as
// long as that answers.
const (
	styleAck           = "ack"                   // by id; the next poll names the answer
	styleAckAny        = "ack-any"               //
	styleImplicit      = "implicit"              // by id; the next poll says nothing, so it commits what reached the member
	styleImplicitAny   = "implicit-any"          //
	styleManual        = "manual"                // by id; commits, some of them partial, and polls with ack=none
	styleManualAny     = "manual-any"            //
	styleLocal         = "local"                 // by id; asks each broker for what that leads, and names its answers
	styleClient        = "client"                // the Go client library, which commits by itself and asks each broker
	styleClientManual  = "client-manual"         // with commits
	styleClientThrough = "client-through"        // through the addresses that it was given, in turn
	styleClientBoth    = "client-manual-through" //
	styleBound         = "bound"                 // as the published Go client: HTTP/2, registered with each broker by connection, binary
)

var styles = []string{styleAck, styleAckAny, styleImplicit, styleImplicitAny, styleManual, styleManualAny, styleLocal, styleClient, styleClientManual, styleClientThrough, styleClientBoth, styleBound}

// deaths are how a life ends.
var deaths = []string{
	"dies between poll and processing", "dies between processing and commit", "dies while reading", "dies while it waits",
	"says goodbye", "says goodbye without a commit", "pauses before processing", "pauses before commit",
}

// crowd is a consumer group whose members die, pause and come again.
type crowd struct {
	c    *harness.Cluster
	d    *harness.Deliveries
	w    *harness.Disturbances
	at   places
	idle time.Duration // consumer-idle-timeout
	life time.Duration // how long a member lives on average; 0: forever
	only []string      // styles

	calm atomic.Bool // nobody dies meanwhile
	stop chan struct{}
	wg   sync.WaitGroup

	mu   sync.Mutex
	odd  map[string]int // answers that tell of trouble, by style
	died map[string]int
	bad  []string
}

func (g *crowd) start(members int, seed uint64) {
	for i := range members {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		g.wg.Go(func() { g.slot(i, rng) })
	}
}

func (g *crowd) end() {
	close(g.stop)
	g.wg.Wait()
}

func (g *crowd) stopped() bool {
	return closed(g.stop)
}

func (g *crowd) sleep(d time.Duration) {
	select {
	case <-g.stop:
	case <-time.After(d):
	}
}

func (g *crowd) note(what string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.odd[what]++
}

// wrong notes what no broker may answer.
func (g *crowd) wrong(format string, args ...any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.bad) < 20 {
		g.bad = append(g.bad, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
	}
}

// slot is the place of one member: when it dies, another one or the same comes.
func (g *crowd) slot(i int, rng *rand.Rand) {
	id, number := "", 0
	wasImplicit := false
	for !g.stopped() {
		m := &member{g: g, rng: rng, style: choose(rng, g.only...), until: time.Now().Add(100 * time.Hour)}
		if g.life > 0 {
			m.until = time.Now().Add(g.life/4 + time.Duration(rng.ExpFloat64()*float64(g.life)*3/4))
			m.death = choose(rng, deaths...)
		}
		again := id != "" && m.style != styleBound && !strings.HasSuffix(id, styleBound) && rng.IntN(2) == 0
		isImplicit := strings.HasPrefix(m.style, "implicit") || strings.HasPrefix(m.style, "manual")
		again = again && (wasImplicit || !isImplicit) // a session never returns to implicit mode
		wasImplicit = isImplicit
		if !again {
			number++
			id = fmt.Sprintf("%s-%d.%d-%s", g.d.Group, i, number, m.style)
		}
		m.id = id
		g.d.Event("%s comes, again %v", id, again)
		g.w.Note(g.d.Group, "a member comes", 0, 1500*time.Millisecond)
		switch m.style {
		case styleBound:
			m.bound()
		case styleLocal:
			m.local()
		case styleClient, styleClientManual, styleClientThrough, styleClientBoth:
			m.library()
		default:
			m.byID()
		}
		if g.stopped() {
			return
		}
		g.d.Event("%s %s", id, m.death)
		g.mu.Lock()
		g.died[m.death]++
		g.mu.Unlock()
		g.w.Note(g.d.Group, "a member "+m.death, 0, time.Second)
		if m.style == styleLocal || m.style != styleBound && !strings.Contains(m.death, "goodbye") { // another loop of a local one may register again
			g.w.Note(g.d.Group, "a member that died leaves", g.idle-time.Second, 4*time.Second)
		}
		g.sleep(time.Duration(rng.IntN(1500)) * time.Millisecond) // until it is started again
	}
}

func closed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// member is one life of a member.
type member struct {
	g     *crowd
	rng   *rand.Rand
	id    string
	style string
	until time.Time // then it dies, or pauses
	death string
}

var errDied = errors.New("died")

func (m *member) due(death string) bool {
	return m.death == death && time.Now().After(m.until) && !m.g.calm.Load()
}

// here is a place where the member may die or pause. After a pause it goes on for a moment, and then dies.
func (m *member) here(when string) error {
	switch {
	case m.due("dies " + when):
		return errDied
	case m.due("pauses before " + strings.TrimPrefix(strings.TrimPrefix(when, "between poll and "), "between processing and ")):
		end := m.g.w.Begin(m.g.d.Group, "a member "+m.death)
		m.g.sleep(time.Duration(1+m.rng.Int64N(int64(m.g.idle+3*time.Second)-1)) + time.Second) // as a process that is stopped
		end(3 * time.Second)
		m.death = "says goodbye"
		m.until = time.Now().Add(2 * time.Second)
	}
	return nil
}

// broker is whom to ask next. It stays with one that worked, unless the style says otherwise.
func (m *member) broker(last *harness.Broker) *harness.Broker {
	if last != nil && last.Alive() && !strings.HasSuffix(m.style, "-any") {
		return last
	}
	for !m.g.stopped() {
		if live := m.g.c.Live(); len(live) > 0 {
			return live[m.rng.IntN(len(live))]
		}
		m.g.sleep(50 * time.Millisecond) // nobody to ask
	}
	return nil
}

// register registers by id until that worked.
func (m *member) register(w *wires) *harness.Broker {
	q := url.Values{"consumerId": {m.id}, "group": {m.g.d.Group}, "topic": {topic}, "onNewGroup": {"startFromEarliest"}}
	for !m.g.stopped() {
		b := m.broker(nil)
		if b == nil {
			return nil
		}
		r, err := w.ask(b, "PUT", "/v1/consumer/register", q, "", "", -1)
		if err == nil && r.status == http.StatusOK {
			return b
		}
		m.trouble("register", r, err)
		m.g.sleep(50 * time.Millisecond) // do not spin
	}
	return nil
}

// trouble counts an answer that is no success, and judges whether it may be.
func (m *member) trouble(what string, r reply, err error) {
	m.g.d.Event("%s: %s: %d %v", m.id, what, r.status, err)
	switch {
	case err != nil:
		m.g.note(m.style + " " + what + " broken")
	default:
		m.g.note(fmt.Sprint(m.style, " ", what, " ", r.status))
		switch r.status {
		case 409, 421, 503, 504, 429, 507:
		default:
			m.g.wrong("%s at %s: %d %s", what, m.id, r.status, r.body)
		}
	}
}
