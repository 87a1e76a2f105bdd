//go:build integration

package cli

import (
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestJobsShowTheirPast(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("jobs", 1)
	b.Create("dlq.q", 1)
	const dies = "nack?dead=true&reason=KeyError&trace=inner%1B%0Aouter&location="
	for _, result := range []string{dies + "mail.py:3", dies + "export.py:9", "ack?", "extend?lease=1h"} {
		b.Add("jobs", 0, client.Record{Value: []byte("v")})
		var jobs []struct{ Receipt string }
		b.Do("POST /v1/queues/q/receive?topic=jobs&wait=20s&lease=1h", "", &jobs)
		b.Do("POST /v1/queues/q/"+result+"&receipt="+jobs[0].Receipt, "", nil)
	}
	nodetest.Await(t, "the dead letters", func() bool { return b.Count("dlq.q") == 2 })

	for _, id := range []string{"'jobs:0:0'", "`jobs:0:0`", "“jobs:0:0”"} {
		wantRun(t, b, 0, `Failed on 127.0.0.1 Failed at mail.py:3 Last error: KeyError Trace: inner\x1b outer`, "jobs get", id)
	}
	wantRun(t, b, 0, "KeyError export.py:9 1 ", "queues dead errors q")
	wantRun(t, b, 0, `"count": 2`, "queues dead errors q --json")
	wantRun(t, b, 0, "would retry 1 job", "queues dead retry q --location mail.py:3 --dry-run")
	wantRun(t, b, 1, "takes a whole location", "queues dead retry q --location mail.py")
	wantRun(t, b, 0, "acked (it has succeeded) Deliveries 1 Ended", "jobs get jobs:0:2")
	wantRun(t, b, 0, "acked 1 - 127.0.0.1 v ended", "jobs list q --state recent -n 1")
	wantRun(t, b, 0, "127.0.0.1 v started", "jobs list q --state running")
	wantRun(t, b, 0, "its handler may continue", "jobs cancel q jobs:0:3 --force --yes")
	wantRun(t, b, 0, "its handler may continue", "jobs get jobs:0:3")
	wantRun(t, b, 0, "MAX RUN 20", "queues activity q")
}
