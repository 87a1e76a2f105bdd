//go:build integration

package twins

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A delay or lease is either soon or never. An operation ends before a short one that it has started,
// and the next operation waits for it. So no outcome depends on a race with a timer.
const (
	soon  = 4 * time.Second
	never = 2 * time.Hour
)

// idempotencyWindow is the default of the brokers.
const idempotencyWindow = 10 * time.Minute

const password = "correct horse battery"

// settings are those of the brokers in both twins.
type settings struct {
	lagRefresh time.Duration
	hasAuth    bool
	keepsLong  bool // they start with longRetention
}

func (s settings) flags(t *testing.T) []string {
	flags := []string{
		"--default-partitions=1",
		"--heartbeat-interval=300ms", // heartbeats are most of the cost of idle time
		"--rejoin-grace=0",
		fmt.Sprint("--lag-refresh=", s.lagRefresh),
		fmt.Sprint("--lag-stop-least=", 3*s.lagRefresh),
		fmt.Sprint("--lag-stop-most=", s.lagStopMost()),
	}
	if s.hasAuth { // anonymous requests may still do everything but manage accounts
		flags = append(flags, "--auth=optional", "--admin-password-file="+writeFile(t, password))
	}
	if s.keepsLong {
		flags = append(flags, longRetention...)
	}
	return flags
}

func (s settings) lagStopMost() time.Duration { return 10 * s.lagRefresh }

// timeToSample is how long the lag monitor may take to reflect a change.
func (s settings) timeToSample() time.Duration { return 3 * s.lagRefresh }

// timeToForget is how long the lag monitor remembers a deleted group.
func (s settings) timeToForget() time.Duration { return (lag.MissedRounds + 2) * s.lagRefresh }

// timeToVerdict is how long the status of a consumer that does nothing may keep changing.
func (s settings) timeToVerdict() time.Duration {
	return s.lagStopMost() + s.lagRefresh + s.timeToSample() + 2*time.Second
}

// timeToMissWorkers is how long a queue's status may assume that workers ask. A receive that waits leaves a
// watch at the leaders, which stands for a worker until it expires. No setting shortens that.
func (s settings) timeToMissWorkers() time.Duration {
	const watchTime = 65 * time.Second
	return watchTime + 3*s.lagRefresh + s.timeToSample()
}

// twin is a cluster, and the state of the clients that the program runs against it.
type twin struct {
	settings
	habits
	t       *testing.T
	cluster *nodetest.Cluster
	store   objectstore.Store // of its backups, or nil
	history map[string]bool   // the names of its steps so far

	dissenter *nodetest.Broker // the one that has shortRetention, or nil

	facts          facts     // of the current step
	finished       time.Time // when the last step ended
	lastReceive    time.Time // when a worker last found no job
	timersEnd      time.Time
	hasShortLeases bool

	members     map[string]member // by group
	delivered   map[string]bool   // by reader and value
	receipts    map[string]string // of the last delivery, by the path of its job
	gaps        map[string]int    // by partition, such as "orders 1"; see countGaps
	kafkaClient *kgo.Client       // nil until it is needed
	transaction *kgo.Client       // nil unless one is open
	tokens      []string          // their secrets, oldest first
}

func startTwin(t *testing.T, brokers int, s settings, store objectstore.Store) *twin {
	return &twin{
		settings:  s,
		habits:    habits{batchSize: 100, ungrown: map[string]int{}},
		t:         t,
		cluster:   nodetest.StartClusterWithStore(t, brokers, store, s.flags(t)...),
		store:     store,
		history:   map[string]bool{threeBrokers: brokers > 1, withStore: store != nil},
		facts:     facts{},
		members:   map[string]member{},
		delivered: map[string]bool{},
		receipts:  map[string]string{},
		gaps:      map[string]int{},
	}
}

// startTimer records that something will happen soon, and may be followed by a short backoff.
func (w *twin) startTimer() { w.timersEnd = time.Now().Add(soon + 3*time.Second) }

// entranceBroker returns the broker that gets the next request.
func (w *twin) entranceBroker() *nodetest.Broker {
	running := w.cluster.Running()
	return running[w.entrance%len(running)]
}

// send makes a request, and repeats it for as long as the response says that it had no effect and
// may succeed later.
func (w *twin) send(request, body string, header ...string) nodetest.Response {
	const patience = 30 * time.Second
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		r := w.cluster.API(w.t).At(w.entranceBroker().URL).Do(request, body, header...)
		isTransient := r.Status == http.StatusServiceUnavailable || r.Status == http.StatusMisdirectedRequest ||
			r.Header.Get("Skein-Reason") == "not-leader"
		if !isTransient || time.Since(began) > patience {
			return r
		}
	}
}

// call is like send, and notes the response.
func (w *twin) call(request, body string, header ...string) value {
	return w.facts.noteResponse(request, w.send(request, body, header...))
}

func (w *twin) get(path string) value { return parse(w.send("GET "+path, "").Body) }

func (w *twin) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// as returns the header that authenticates a user.
func as(user string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
}

func (s settings) asOperator() []string {
	if !s.hasAuth {
		return nil
	}
	return as("admin")
}

func writeFile(t *testing.T, text string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
