//go:build cluster

package libraries

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// callPrograms returns the command of each library's program. It makes one call on the topic $QUEUE:
//
//	declare CONFIG  declare it with the settings in a JSON object
//	produce         write a record with a timeout of 3 seconds, and print a failure's outcome
//	follow          print the values of partition 0 forever
//	stream          the same with a stream, in a library that has one
func callPrograms(t *testing.T) map[string][]string {
	self, err := os.Executable()
	check(t, err)
	return map[string][]string{
		"python":     {"python3", "call.py"},
		"typescript": {"node", "call.js"},
		"go":         {goCallEnv + "=1", self},
	}
}

// callScenarios run against every library.
var callScenarios = map[string]func(*scene){
	"file name":          declaration(`"retentionMs":"30d"`, `"retention":"7d"`, "retentionMs"),
	"snake case":         declaration(`"retentionMs":"30d"`, `"retention_ms":60000`, "retentionMs"),
	"Kafka name":         declaration(`"retentionBytes":-1`, `"retention.bytes":"1GiB"`, "retentionBytes"),
	"switch":             declaration(`"retainUnsettled":true`, `"retain_unsettled":"off"`, "retainUnsettled"),
	"default":            declaration(`"retentionMs":"30d"`, `"retentionMs":"default"`, ""),
	"null":               declaration(`"retentionMs":"30d"`, `"retention":null`, "retentionMs"),
	"starts deleting":    declaration(`"cleanupPolicy":"compact"`, `"cleanup.policy":"delete,compact"`, "cleanupPolicy"),
	"starts compacting":  declaration(`"cleanupPolicy":"none"`, `"cleanup_policy":"compact"`, "cleanupPolicy"),
	"stops deleting":     declaration(`"cleanupPolicy":"compact,delete"`, `"cleanupPolicy":"compact"`, ""),
	"keeps longer":       declaration(`"retentionMs":"7d"`, `"retention":"30d","cleanupPolicy":"none"`, ""),
	"503 of a proxy":     storedBehindProxyError(http.StatusServiceUnavailable),
	"507 of a proxy":     storedBehindProxyError(http.StatusInsufficientStorage),
	"follow certificate": readThroughWrongCertificate("follow"),
	"stream certificate": readThroughWrongCertificate("stream"),
}

func (p *project) testCalls(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	for scenario, run := range callScenarios {
		for name, program := range callPrograms(t) {
			t.Run(scenario+"/"+name, func(t *testing.T) {
				t.Parallel()
				run(p.newScene(t, b, program))
			})
		}
	}
}

func (s *scene) callCommand(env []string, args ...string) []string {
	return slices.Concat([]string{"SKEIN_URL=" + s.proxyURL, "QUEUE=" + s.queue}, env, s.program, args)
}

var keptSetting = regexp.MustCompile(`keeps more records than declared .*setting=(\w+)|(\w+) stays at`)

// declaration meets an operator's settings, and must warn that exactly the setting kept stays.
func declaration(operators, declared, kept string) func(*scene) {
	return func(s *scene) {
		s.broker.Must(s, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/"+s.queue, `{"config":{`+operators+`}}`)
		s.broker.MustProduce(s, s.queue, "key", "1")
		out := s.project.run(s.T, s.callCommand(nil, "declare", "{"+declared+"}")...)
		var got []string
		for _, match := range keptSetting.FindAllStringSubmatch(out, -1) {
			got = append(got, match[1]+match[2])
		}
		if strings.Join(got, ",") != kept {
			s.Errorf("want a warning of %q, got:\n%s", kept, out)
		}
	}
}

// A proxy passes each write on, but responds with its own error.
func storedBehindProxyError(status int) func(*scene) {
	return func(s *scene) {
		proxy := proxyTo(s.broker)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/messages") {
				proxy.ServeHTTP(w, r)
				return
			}
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			w.Header().Set("Retry-After", "60") // so that no attempt is in flight at the timeout
			http.Error(w, "upstream reset", status)
		}))
		defer server.Close()
		out := s.project.run(s.T, s.callCommand([]string{"SKEIN_URL=" + server.URL}, "produce")...)
		stored := len(s.broker.ReadAll(s, s.queue, 1)[0])
		if stored > 0 && !strings.HasSuffix(out, "outcome unknown\n") {
			s.Errorf("%d records are stored, but the program printed:\n%s", stored, out)
		}
	}
}

func readThroughWrongCertificate(call string) func(*scene) {
	return func(s *scene) {
		front := startTLSFront(s.T, "127.0.0.1:0", proxyTo(s.broker))
		s.produce("first")
		w := s.project.start(s.T, s.callCommand(front.env, call)...)
		w.awaitOutput("value first")
		front.showUntrusted(w, func() { s.produce("second") })
		s.produce("third")
		w.awaitOutput("value third")
	}
}
