//go:build integration

package health

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"
)

// busyClientNuisances are scripts that repeat expensive or hopeless requests.
func busyClientNuisances() []nuisance {
	return []nuisance{wrongPasswordLoop(), topicLoop(), hugeRecords(), statusScript(), replayLoop()}
}

func wrongPasswordLoop() nuisance {
	o := new(offender)
	outdated := "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:an outdated password"))
	logsIn := func(p *process, broker int) error {
		_, err := send(p.at(broker), "GET /v1/users", "", as("admin")...)
		return err
	}
	return nuisance{
		name:  "wrong-password-loop",
		uses:  []string{usesAccounts},
		setup: (*stage).withAccounts,
		start: func(s *scene) {
			o.launch(s)
			o.repeat(4, 20*time.Millisecond, func(_, _ int) error { return o.request("GET /v1/topics", "", "Authorization", outdated) })
		},
		named: allOf(o.got("wrong user name or password"), admitsNewcomers(logsIn), func(*scene) error { return logsIn(o.process, 0) }),
		cure:  o.stop,
	}
}

// topicLoop is a test suite that creates, uses and deletes a topic for each case.
func topicLoop() nuisance {
	const name = "topic-loop"
	o := new(offender)
	return nuisance{
		name: name,
		start: func(s *scene) {
			o.launch(s)
			o.repeat(2, 500*time.Millisecond, func(loop, _ int) error {
				topic := fmt.Sprint(name, "-", loop)
				return errors.Join(
					o.request("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":3}`, topic)),
					o.request("POST /v1/topic/"+topic+"/messages", "1"),
					o.request("POST /v1/queues/"+topic+"/receive?topic="+topic, ""),
					o.request("DELETE /v1/queues/"+topic+"?force=true", ""),
					o.request("DELETE /v1/topics/"+topic, ""),
				)
			})
		},
		strict: true,
		cure:   o.stop,
	}
}

func hugeRecords() nuisance {
	o := new(offender)
	record := `"` + strings.Repeat("x", 4<<20) + `"`
	return nuisance{
		name:  "huge-records",
		flags: []string{"--memory-budget=16MiB"},
		start: func(s *scene) {
			o.launch(s)
			o.repeat(4, 2*time.Second, func(_, _ int) error { return o.request("POST /v1/topic/"+eventsTopic+"/messages", record) })
		},
		strict: true,
		named:  o.got("status 413"),
		cure:   o.stop,
	}
}

// statusScript polls the routes that ask every broker.
func statusScript() nuisance {
	o := new(offender)
	routes := []string{"cluster", "groups", "queues", "schedules", "transactions", "queues/" + goWorker + "/jobs", "groups/" + goConsumer + "/lag"}
	return nuisance{
		name: "status-script",
		start: func(s *scene) {
			o.launch(s)
			o.repeat(2*len(routes), 200*time.Millisecond, func(loop, _ int) error { return o.request("GET /v1/"+routes[loop%len(routes)], "") })
		},
		strict: true,
		cure:   o.stop,
	}
}

// replayLoop reads a backlog from offset 0 again and again.
func replayLoop() nuisance {
	const name = "replay-loop"
	o := new(offender)
	return nuisance{
		name:  name,
		flags: []string{"--read-memory-budget=8MiB"},
		prepare: func(s *scene) {
			s.createTopicOf(name, 1)
			line := `"` + strings.Repeat("x", 10_000) + "\"\n"
			s.do("POST /v1/topic/"+name+"/messages", strings.Repeat(line, 100), "Content-Type", "application/x-ndjson")
		},
		start: func(s *scene) {
			o.launch(s)
			o.repeat(8, time.Second, func(_, _ int) error { return o.request("GET /v1/topic/"+name+"/partitions/0/records?offset=0", "") })
		},
		strict: true,
		cure:   o.stop,
	}
}
