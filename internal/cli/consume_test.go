//go:build integration

package cli

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// stocked starts a broker whose topic "orders" has 2, 2 and 4 records in its partitions. Their
// timestamps are 1 ms apart and alternate between the first two partitions.
func stocked(t *testing.T) *nodetest.Proxy {
	b, _ := stockedWithTimes(t)
	return b
}

// stockedWithTimes also returns a seek target for each record. Brokers seek by append time, so
// each record is appended in a new millisecond.
func stockedWithTimes(t *testing.T) (b *nodetest.Proxy, times []time.Time) {
	b = startBroker(t)
	b.Create("orders", 3)
	at := now.Add(-time.Hour)
	add := func(partition int, key, value []byte, headers ...client.Header) {
		next := time.UnixMilli(time.Now().UnixMilli() + 1)
		time.Sleep(time.Until(next))
		times = append(times, next)
		at = at.Add(time.Millisecond)
		b.Add("orders", partition, client.Record{Key: key, Value: value, Headers: headers, Timestamp: at})
	}
	for i := range 4 {
		add(i%2, fmt.Appendf(nil, "k%d", i%2), fmt.Appendf(nil, `{"n": %d}`, i),
			client.Header{Name: "a", Value: []byte("b")}, client.Header{Name: "c", Value: []byte("\xff")})
	}
	for _, value := range [][]byte{[]byte("text"), []byte("\xff\x00"), nil, {}} {
		add(2, nil, value)
	}
	return b, times
}

func TestConsumeForms(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for name, args := range map[string][]string{
		"values":  nil,
		"json":    {"--json"},
		"formats": {"-f", `%t|%p|%o|%k|%K|%v|%s|%S|%T|%h|%%|\x41\n`},
		"lengths": {"-f", "%R%s"},
	} {
		golden(t, "consume-"+name, mustRun(t, b, "", append([]string{"consume", "orders"}, args...)...))
	}
}

// Half of a surrogate pair, as of a text that was cut within an emoji, would have jq refuse all that follows.
func TestConsumeShowsHalfPairsAsText(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for value, text := range map[string]bool{
		`"\ud83d\uDE00 \\ud83d"`: false, `"\ud83d"`: true, `{"a":"\uDE00"}`: true, `"\ud83d\u0041"`: true, `"\\\ud83d"`: true,
	} {
		b := one(one(startBroker(t), "orders"), "copy")
		b.Add("orders", 0, client.Record{Value: []byte(value)})
		out := mustRun(t, b, "", "consume", "orders", "--json")
		if strings.HasSuffix(out, `"text":true}`+"\n") != text || !text && !strings.Contains(out, value) {
			t.Errorf("%s is shown as %s", value, out)
		}
		mustRun(t, b, out, "produce", "copy", "--records")
		if got := mustRun(t, b, "", "consume", "copy"); got != value+"\n" {
			t.Errorf("%s is copied as %s", value, got)
		}
	}
}

func TestConsumeDirect(t *testing.T) {
	t.Parallel()
	b, times := stockedWithTimes(t)
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"all in the order of time":      {nil, "0/0 1/0 0/1 1/1 2/0 2/1 2/2 2/3"},
		"the first three":               {[]string{"-n", "3"}, "0/0 1/0 0/1"},
		"more than there are":           {[]string{"-n", "99"}, "0/0 1/0 0/1 1/1 2/0 2/1 2/2 2/3"},
		"one partition":                 {[]string{"-p", "1"}, "1/0 1/1"},
		"two partitions from an offset": {[]string{"-p", "0,1", "-o", "1"}, "0/1 1/1"},
		"the offset by a word":          {[]string{"-p", "0", "-o", "beginning"}, "0/0 0/1"},
		"the other word":                {[]string{"-p", "0", "-o", "latest"}, ""},
		"the last of each":              {[]string{"-o", "-1"}, "0/1 1/1 2/3"},
		"more than the last of each":    {[]string{"-p", "0", "-o", "-9"}, "0/0 0/1"},
		"the end":                       {[]string{"--from", "latest"}, ""},
		"a time":                        {[]string{"--from", times[3].Format(time.RFC3339Nano)}, "1/1 2/0 2/1 2/2 2/3"},
		"ms since the epoch":            {[]string{"--from", fmt.Sprint(times[6].UnixMilli())}, "2/2 2/3"},
		"a while ago":                   {[]string{"--from", "1h"}, "0/0 1/0 0/1 1/1 2/0 2/1 2/2 2/3"},
		"a shorter while ago":           {[]string{"--from", "59m"}, ""},
		"in pages of one":               {[]string{"--max-records", "1"}, "0/0 1/0 0/1 1/1 2/0 2/1 2/2 2/3"},
	} {
		t.Run(name, func(t *testing.T) {
			out := mustRunAt(t, b, times[0].Add(time.Hour), append([]string{"consume", "orders", "-f", "%p/%o "}, c.args...)...)
			if got := strings.TrimSpace(out); got != c.want {
				t.Errorf("printed %q, want %q", got, c.want)
			}
		})
	}
}

func TestConsumeSeveralTopics(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	b.Create("other", 1)
	b.Add("other", 0, client.Record{Value: []byte("x"), Timestamp: time.UnixMilli(1)})
	if out := mustRun(t, b, "", "consume", "orders", "other", "-f", "%t ", "-n", "2"); out != "other orders " {
		t.Errorf("printed %q", out)
	}
}

func TestConsumeErrors(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for name, c := range map[string]struct {
		args []string
		code int
		want string
	}{
		"unknown topic":          {[]string{"consume", "nope"}, 1, "topic nope: unknown topic: \"nope\" (status 404)\nSee 'broker topics list', or create it with 'broker topics create nope'"},
		"unknown topic, group":   {[]string{"consume", "orders", "nope", "-g", "g"}, 1, "broker: topic nope: unknown topic: \"nope\" (status 404)\nSee 'broker topics list', or create it with 'broker topics create nope'"},
		"unknown partition":      {[]string{"consume", "orders", "-p", "3"}, 1, "topic orders has no partition 3; valid partitions are 0 to 2"},
		"out of range":           {[]string{"consume", "orders", "-p", "0", "-o", "7"}, 0, "Partition 0 of orders has offsets 0 to 1; starting at offset 2."},
		"group with an offset":   {[]string{"consume", "orders", "-g", "g", "-o", "1"}, 2, "use 'broker groups seek'"},
		"no offset":              {[]string{"consume", "orders", "-o", "1h"}, 2, "--offset: invalid offset \"1h\""},
		"an empty group":         {[]string{"consume", "orders", "-g", ""}, 2, "--group must not be empty"},
		"two forms":              {[]string{"consume", "orders", "--json", "-f", "%v"}, 2, "mutually exclusive"},
		"unknown token":          {[]string{"consume", "orders", "-f", "%z"}, 2, "unknown placeholder %z; use"},
		"lone percent":           {[]string{"consume", "orders", "-f", "%"}, 2, "write %% for a percent sign"},
		"a wrong start":          {[]string{"consume", "orders", "--from", "monday"}, 2, `--from: invalid time "monday"`},
		"an id without a group":  {[]string{"consume", "orders", "--consumer-id", "c"}, 2, "requires --group"},
		"a negative number":      {[]string{"consume", "orders", "-n", "-1"}, 2, "must not be negative"},
		"a group with no name":   {[]string{"consume", "orders", "-g", "\x01"}, 2, "control character"},
		"no topic":               {[]string{"consume"}, 2, "missing argument TOPIC"},
		"an internal topic read": {[]string{"consume", "__topics"}, 0, ""},
		"unknown internal topic": {[]string{"consume", "__nope"}, 1, "unknown topic"},
	} {
		t.Run(name, func(t *testing.T) {
			r := run(t, b, "", c.args...)
			if r.code != c.code || !strings.Contains(r.err, c.want) {
				t.Errorf("exit code %d, stderr %q, want %d and %q", r.code, r.err, c.code, c.want)
			}
		})
	}
}

// A group goes on where it stopped: what was printed is committed, and only that (docs/internals/groups.md).
func TestConsumeGroup(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	var got string
	for _, n := range []string{"3", "1", "99"} {
		got += mustRun(t, b, "", "consume", "orders", "-g", "g", "-n", n, "-f", "%p/%o ") + "| "
	}
	if want := "0/0 0/1 1/0 | 1/1 | 2/0 2/1 2/2 2/3 | "; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
	if members := b.Group("g").Members; len(members) != 0 {
		t.Errorf("members %v stayed in the group", members)
	}
	for p, want := range []int{2, 2, 4} {
		if at := b.Committed("g", "orders", p); at != want {
			t.Errorf("partition %d is committed to %d, want %d", p, at, want)
		}
	}
	if r := run(t, b, "", "consume", "orders", "-g", "g"); r.out != "" || r.code != 0 {
		t.Errorf("after the end: %q, exit code %d", r.out, r.code)
	}
}

func TestConsumeGroupStarts(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b, times := stockedWithTimes(t)
	if out := mustRun(t, b, "", "consume", "orders", "-g", "late", "--from", "latest"); out != "" {
		t.Errorf("a new group from latest printed %q", out)
	}
	r := runCtx(t.Context(), t, b, time.Now(), "", "consume", "orders", "-g", "timed", "--from", times[6].Format(time.RFC3339Nano), "-f", "%p/%o ")
	if r.out != "2/2 2/3 " || r.err != "" {
		t.Errorf("a new group from a time printed %q, %q", r.out, r.err)
	}
	r = run(t, b, "", "consume", "orders", "-g", "timed", "--from", "2026-03-01T08:00:00Z", "-f", "%p/%o ")
	if r.out != "" || !strings.Contains(r.err, "Group timed has committed offsets on orders, so --from is ignored") {
		t.Errorf("a group with positions printed %q, %q", r.out, r.err)
	}
}

// What is printed is committed, durably, before the member leaves; and records that were refused before show how often they came.
func TestConsumeGroupCommitsWhatIsPrinted(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	// Leave two records to read: one that was nacked twice, and a new one.
	b.Join("g", "earlier", "orders")
	poll := struct{ PollID string }{"none"}
	for range 2 {
		b.Do("POST /v1/consumer/poll?consumerId=earlier&format=json&wait=10s&ack="+poll.PollID, "", &poll)
		b.Do("POST /v1/consumer/nack?consumerId=earlier", `{"records":[{"topic":"orders","partition":1,"offset":0}],"delay":"1ms"}`, nil)
	}
	b.Do("POST /v1/consumer/goodbye?consumerId=earlier&ack="+poll.PollID, "", nil)
	b.Add("orders", 0, client.Record{Value: []byte("new")})
	out := mustRun(t, b, "", "consume", "orders", "-g", "g", "--consumer-id", "c", "--json", "-n", "2")
	if n := strings.Count(out, `"deliveries":`); n != 1 || !strings.Contains(out, `"partition":1,"offset":0,"timestamp":1772352000002,"key":"k1","headers":[["a","b"],["c",{"$base64":"/w=="}]],"deliveries":3,"value":{"n": 1}`) {
		t.Errorf("printed\n%s", out)
	}
	commits, last := 0, ""
	for _, r := range b.Requests() {
		if strings.HasPrefix(r, "POST /v1/consumer/commit?") {
			commits++
		}
		if !strings.HasPrefix(r, "GET ") { // metadata and lag are read in the background
			last = r
		}
	}
	if commits == 0 || last != "POST /v1/consumer/goodbye?commit=false&consumerId=c" {
		t.Errorf("%d commits, the last request other than a GET is %s", commits, last)
	}
}

// What cannot be committed is said.
func TestConsumeGroupThatCannotCommit(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/consumer/commit" {
			return false
		}
		nodetest.Reject(w, 400, "offset was not delivered")
		return true
	})
	r := run(t, b, "", "consume", "orders", "-g", "g", "-n", "2", "-f", "%p/%o ")
	// If the first record's commit is rejected before the next poll, its partition awaits redelivery.
	printedTwo := r.out == "0/0 0/1 " || r.out == "0/0 1/0 "
	if !printedTwo || r.code != 1 || !strings.Contains(r.err, "the last printed records were not committed and will be redelivered: offset was not delivered (status 400)") {
		t.Errorf("exit code %d, stdout %q, stderr %q", r.code, r.out, r.err)
	}
}

// That nothing comes for a while is no end while the group is behind: brokers may be finding out who leads.
func TestConsumeGroupWaitsForWhatIsThere(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := stocked(t)
	var polls atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/consumer/poll" || polls.Add(1) > 3 {
			return false
		}
		time.Sleep(400 * time.Millisecond) // as long as a poll that finds nothing
		w.Header().Set("Skein-Reason", "not-leader")
		w.WriteHeader(http.StatusNoContent)
		return true
	})
	if r := run(t, b, "", "consume", "orders", "-g", "g", "-f", "%p/%o "); r.out != "0/0 0/1 1/0 1/1 2/0 2/1 2/2 2/3 " || r.code != 0 {
		t.Errorf("exit code %d, stdout %q, stderr %q", r.code, r.out, r.err)
	}
}

// A new member can appear in its group's description before its partitions do.
func TestConsumeGroupWaitsForItsAssignment(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	var described atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case described.Load() >= 2:
			return false
		case r.URL.Path == "/v1/consumer/poll":
			w.WriteHeader(http.StatusNoContent)
		case r.URL.Path == "/v1/groups/g":
			described.Add(1)
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(`{"name":"g","members":[{"id":"c"}],"partitions":[]}`))
		default:
			return false
		}
		return true
	})
	r := run(t, b, "", "consume", "orders", "-g", "g", "--consumer-id", "c", "-f", "%o")
	if len(r.out) != 8 || r.code != 0 {
		t.Errorf("exit code %d, stdout %q, stderr %q; want 8 records", r.code, r.out, r.err)
	}
}

func TestConsumeGroupWithoutPartitions(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for _, id := range []string{"a", "b", "c"} { // one for each partition
		b.Join("g", id, "orders")
	}
	r := run(t, b, "", "consume", "orders", "-g", "g", "--consumer-id", "d")
	if r.code != 0 || r.out != "" || !strings.Contains(r.err, "Nothing to read: all partitions are assigned to other members") {
		t.Errorf("exit code %d, stdout %q, stderr %q", r.code, r.out, r.err)
	}
}

func TestConsumeFollowsUntilASignal(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for name, args := range map[string][]string{"group": {"-g", "g"}, "direct": nil} {
		t.Run(name, func(t *testing.T) {
			b := stocked(t)
			var out, errs strings.Builder
			c := root(Options{Out: &locked{w: &out}, Err: &errs, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return false }})
			c.SetArgs(append([]string{"consume", "orders", "--follow", "-f", "%v\n"}, args...))
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			done := make(chan error, 1)
			go func() { done <- c.ExecuteContext(ctx) }()

			nodetest.Await(t, "the stored records", func() bool { return strings.Count(errsText(&out), "\n") == 8 })
			b.Add("orders", 0, client.Record{Value: []byte("new")})
			nodetest.Await(t, "the new record", func() bool { return strings.HasSuffix(errsText(&out), "new\n") })
			interrupt()
			if err := <-done; err != nil || errs.Len() != 0 {
				t.Errorf("%v, stderr %q", err, &errs)
			}
			if name == "group" {
				if at, members := b.Committed("g", "orders", 0), b.Group("g").Members; at != 3 || len(members) != 0 {
					t.Errorf("committed offset %d, members %v; want 3 and none", at, members)
				}
			}
		})
	}
}

// Output that fails is not committed, so the records come again.
func TestConsumeGroupDoesNotCommitWhatIsNotPrinted(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	c := root(Options{Out: brokenPipe{}, Err: &strings.Builder{}, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return false }})
	c.SetArgs([]string{"consume", "orders", "-g", "g"})
	if err := c.ExecuteContext(context.Background()); err != nil {
		t.Errorf("a closed pipe gives %v, want a quiet end", err)
	}
	for p := range 3 {
		if at := b.Committed("g", "orders", p); at != 0 {
			t.Errorf("partition %d is committed to %d, want 0", p, at)
		}
	}
	if len(b.Group("g").Members) != 0 {
		t.Errorf("members %v stayed", b.Group("g").Members)
	}
}

// What only prints ends quietly when nobody reads it.
func TestClosedPipe(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	for _, args := range [][]string{{"consume", "orders"}, {"topics", "list"}, {"topics", "describe", "orders", "--json"}, {"cluster", "status"}} {
		c := root(Options{Out: brokenPipe{}, Err: io.Discard, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return false }})
		c.SetArgs(args)
		if err := c.ExecuteContext(t.Context()); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
}

// brokenPipe is a standard output that nobody reads.
type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) {
	return 0, &fs.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE}
}

// A member that the broker has forgotten registers again.
func TestConsumeGroupRegistersAgain(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	var polls atomic.Int32
	b.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/consumer/poll" && polls.Add(1) == 2 {
			b.Upstream.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/v1/consumer/goodbye?commit=false&consumerId=c", nil))
		}
		return false
	})
	r := run(t, b, "", "consume", "orders", "-g", "g", "--consumer-id", "c", "--max-records", "4", "-f", "%p/%o ")
	// What was printed and not committed when the broker forgot comes again: at least once.
	for _, want := range strings.Fields("0/0 0/1 1/0 1/1 2/0 2/1 2/2 2/3") {
		if r.code != 0 || !strings.Contains(r.out, want+" ") {
			t.Errorf("exit code %d, printed %q without %s", r.code, r.out, want)
		}
	}
	if !strings.Contains(r.err, "the consumer was not registered; retrying") {
		t.Errorf("stderr %q", r.err)
	}
}

func TestConsumeGroupOutlastsABrokerThatIsBusy(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := stocked(t)
	var polls atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/consumer/poll" || polls.Add(1) > 2 {
			return false
		}
		if polls.Load() == 1 {
			panic(http.ErrAbortHandler)
		}
		nodetest.Reject(w, 503, "shutting down")
		return true
	})
	r := run(t, b, "", "consume", "orders", "-g", "g", "-n", "8", "-f", "%p/%o ")
	if want := "0/0 0/1 1/0 1/1 2/0 2/1 2/2 2/3 "; r.code != 0 || r.out != want {
		t.Errorf("exit code %d, printed %q, want %q; stderr %q", r.code, r.out, want, r.err)
	}
}
