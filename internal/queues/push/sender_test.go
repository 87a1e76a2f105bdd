package push

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const defaultConcurrency = 16

// webhookEntry returns an entry of the webhooks file, whose path is its name.
func webhookEntry(name, more string) string {
	return fmt.Sprintf("  - {name: %[1]s, url: 'http://127.0.0.1:80/%[1]s', secret-file: secret, queues: q*, topics: t, %[2]s}\n", name, more)
}

// addTo creates a queue with n records for a webhook.
func (r *rig) addTo(webhook, name string, n int) {
	r.add(name, 1, n)
	r.locked(func() { r.queues[name].Push = webhook })
}

func TestSlowWebhooksHoldUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 20
		var file string
		for i := range slow {
			file += webhookEntry(fmt.Sprint("slow", i), "")
		}
		r := newRig(t, file, always(204))
		for i := range slow {
			name := fmt.Sprint("slow", i)
			r.locked(func() { r.responseTime["/"+name] = 12 * time.Second })
			r.addTo(name, "q-"+name, 100)
		}
		time.Sleep(13 * time.Second)
		r.add("q", 1, 100)
		r.after(refresh+100*time.Millisecond, "q", 100, 0)
		for i := range slow {
			name := fmt.Sprint("q-slow", i)
			r.after(0, name, defaultConcurrency, 0)
			if leased := r.count(name, "leased"); leased != defaultConcurrency {
				t.Errorf("%s has %d leased records", name, leased)
			}
		}
	})
}

// newBacklog returns a rig whose receiver is faster than its commits, and a queue "q" with n records.
func newBacklog(t *testing.T, n int) *rig {
	r := newRig(t, "", always(204))
	r.respondAfter(time.Millisecond)
	r.locked(func() { r.commitTime = 4 * time.Millisecond })
	r.add("q", 1, n)
	return r
}

func TestBacklogSharesCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 2000 // the receiver needs 125 ms; two commits for each request would add a second
		r := newBacklog(t, records)
		r.after(refresh+200*time.Millisecond, "q", records, 0)
		r.locked(func() {
			if len(r.requests) != records || r.busiest != defaultConcurrency {
				t.Errorf("%d requests, up to %d at a time", len(r.requests), r.busiest)
			}
			if r.commits > records/32 {
				t.Errorf("%d commits", r.commits)
			}
		})
	})
}

// A crash loses the results that are not stored, as this stall does.
func TestCrashRepeatsABoundedNumberOfRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 1000
		r := newBacklog(t, records)
		r.add("q-other", 1, records)
		time.Sleep(refresh + 30*time.Millisecond)
		stalled := make(chan struct{})
		r.locked(func() { r.stalled = stalled })
		time.Sleep(time.Second)
		stored := r.count("q", "acked") + r.count("q-other", "acked")
		r.locked(func() {
			if repeated := len(r.requests) - stored; repeated != defaultConcurrency+256 {
				t.Errorf("a crash would repeat %d requests", repeated)
			}
		})
		close(stalled)
		r.after(time.Second, "q", records, 0)
		r.after(0, "q-other", records, 0)
	})
}

func TestRecordsAreGivenBackWhenTheReceiverSlowsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 1500
		r := newBacklog(t, records)
		time.Sleep(refresh + 50*time.Millisecond)
		r.respondAfter(10 * time.Second)
		time.Sleep(2 * maxAheadTime)
		if leased := r.count("q", "leased"); leased != defaultConcurrency {
			t.Errorf("%d records are leased", leased)
		}
		r.respondAfter(time.Millisecond)
		r.after(11*time.Second, "q", records, 0)
	})
}

func TestOutageStopsALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklog(t, 1500)
		time.Sleep(refresh + 50*time.Millisecond)
		r.locked(func() {
			r.respond = always(503)
			r.requests = nil
		})
		time.Sleep(100 * time.Millisecond)
		r.locked(func() {
			if len(r.requests) > 2*defaultConcurrency {
				t.Errorf("%d requests failed", len(r.requests))
			}
		})
	})
}

func TestRateAndLatestJobAreDecidedJustBeforeTheRequest(t *testing.T) {
	for _, settings := range []string{`{"maxRate":"10000/s"}`, `{"ordering":"latest"}`} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "", always(204))
			r.add("q", 1, 300)
			r.locked(func() {
				defaults := topology.DefaultQueueSettings("q", false)
				patched, err := defaults.Patched([]byte(settings), defaults)
				if err != nil {
					t.Fatal(err)
				}
				r.queues["q"].QueueSettings = patched
				r.queues["q"].Push = "hook"
			})
			time.Sleep(refresh + 105*time.Millisecond)
			// A record that was sent can still be leased, because its result may wait for gatherTime.
			taken := r.count("q", "leased") + r.count("q", "acked")
			r.locked(func() {
				if unsent := taken - len(r.requests); unsent != 0 || r.active != defaultConcurrency {
					t.Errorf("%s: %d leased records are unsent, and %d requests are active", settings, unsent, r.active)
				}
			})
		})
	}
}

func TestLostLeaseFailsNoOtherSettlement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklog(t, 100)
		r.locked(func() {
			r.respond = func(offset int) int {
				if offset%10 == 0 {
					r.queues["q"].jobs[offset].state = "canceled"
				}
				return 204
			}
		})
		r.after(time.Second, "q", 90, 0)
	})
}

func TestTokenIsRotatedWithoutARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "token")
		write := func(text string) {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("\ufeffhunter1\r\n")
		r := newRig(t, webhookEntry("gateway", "token-file: '"+path+"'"), always(204))
		expect := func(acked int, authorization string) {
			t.Helper()
			r.after(5*time.Second, "q", acked, 0)
			r.locked(func() {
				if r.authorization != authorization {
					t.Errorf("the receiver got %q, want %q", r.authorization, authorization)
				}
			})
		}
		r.addTo("gateway", "q", 1)
		expect(1, "Bearer hunter1")

		write("Bearer hunter2")
		r.addTo("gateway", "q", 1)
		expect(1, "Bearer hunter1")
		got := r.Status(r.Led()[0].Queue, nil, "t").PushError
		if !strings.Contains(got, "token-file") || strings.Contains(got, "hunter") {
			t.Errorf("the push error is %q", got)
		}

		write("hunter2")
		expect(2, "Bearer hunter2")
	})
}
