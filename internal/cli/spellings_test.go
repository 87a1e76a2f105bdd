//go:build integration

package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestErrorsNameTheEquivalent(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"consume --topic t":                                     "as an argument: broker consume TOPIC...",
		"topics alter-config t --set a=b":                       "use 'broker topics config'",
		"topics consume t":                                      "use 'broker consume'",
		"topics craete t -p 1":                                  `did you mean "create"`,
		"topics create t --partitons 1":                         `did you mean --partitions?`,
		"topics alter t":                                        `did you mean "config"`,
		"groups reset g":                                        `did you mean "seek"`,
		"links list":                                            `did you mean "status"`,
		"backups restore":                                       "use 'broker restore'",
		"queues dlq q":                                          "use 'broker queues dead'",
		"dlq g":                                                 "use 'broker groups dlq'",
		"topics truncate t":                                     "expected apply, config, create",
		"consume t --since 1h":                                  "use --from",
		"restore --archive-url x":                               "use --from",
		"queues work q -t t sh -c true":                         `put "--" before the command`,
		"topics --list":                                         "use 'broker topics list'",
		"schemas create s --schema s.avsc":                      "broker schemas register SUBJECT FILE",
		"produce t --schema-id 1":                               "use --schema",
		"consume t --use-schema-registry":                       "use --decode",
		"groups seek g -t t --to-datetime 5m":                   "--to-datetime: invalid time",
		"groups seek g -t t --to-datetime 2026-01-01 --to 1":    "cannot be used with --to",
		"consume -t t":                                          "unknown flag: -t; give the topic",
		"topics create --topic=t":                               "broker topics create TOPIC...",
		"topics create t --replication-factor 3":                "three replicas",
		"topics create t -r3":                                   "unknown flag: -r; omit it",
		"topics create t --if-not-exists":                       "only if its settings differ",
		"topics list --format json":                             "use --json",
		"topics list -X user=a":                                 "--password-file",
		"groups list --command-config client.properties":        "--password-file",
		"groups describe --group g":                             "broker groups describe GROUP...",
		"groups seek g --topics t --to-earliest":                "use --to earliest",
		"consume t --time 15m":                                  "the time itself goes in --from",
		"consume t --contains a --from 1h --time append":        "omit --time append",
		"topics create t -c max.message.bytes=1000":             "max-record-bytes",
		"topics create t -c min.insync.replicas=2":              "kafka-configs.sh",
		"topics create t -c retention=7":                        "--config retention",
		"topics create t -c retention.ms=1 --retention 1d":      "set twice",
		"topics config t --add-config retention.ms=1,segment=2": "repeat the flag",
		"topics create t -c retention.bytes=10 GB":              "--config retention.bytes=10GB",
	} {
		if r := run(t, nil, "", strings.Fields(line)...); r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("%s: exit code %d and %q, want %q", line, r.code, r.err, want)
		}
	}
}

func TestSpellingsOfOtherTools(t *testing.T) {
	t.Parallel()
	broker := nodetest.Start(t)
	b := broker.Proxy()
	for _, step := range []struct{ line, stdin, want string }{
		{"topics create t -p 1 -c retention.ms=3600000 --config message.timestamp.type=LogAppendTime", "", "created"},
		{"topics config t --set retention.bytes=-1 --json", "", `"retentionMs":3600000,"retentionBytes":-1,"partitioner":"murmur2","timestampType":"LogAppendTime"`},
		{"topics apply -f -", "topics: [{name: u, config: {cleanup.policy: compact, segment.ms: 60000, partitioner: default}}]", "created"},
		{"topics config u --json", "", `"segmentMs":60000,"partitioner":"murmur2","cleanupPolicy":"compact"`},
		{"produce t -H a:b -H url:http://x/?a=b -H ns:c=d", "1\n2\n", `theheaderisnamed"ns:c"`},
		{"consume t --max-messages 1 --json", "", `[["a","b"],["url","http://x/?a=b"],["ns:c","d"]]`},
		{"produce t --records", `{"value":"{\"id\":1}"}`, `add"text":true`},
		{"groups seek g --topics t --to-offset 1 --json", "", `"to":1`},
		{"cluster status", "", "kafka" + broker.KafkaAddr[strings.LastIndex(broker.KafkaAddr, ":")+1:]},
	} {
		r := run(t, b, step.stdin, strings.Fields(step.line)...)
		if got := strings.Join(strings.Fields(r.out+r.err), ""); r.code != 0 || !strings.Contains(got, step.want) {
			t.Errorf("%s: exit code %d and %s, want %s", step.line, r.code, got, step.want)
		}
	}
	for _, line := range []string{"topics list", "consume t", "produce t"} {
		if r := run(t, nil, "1\n", append(strings.Fields(line), "--bootstrap-server", broker.KafkaAddr)...); r.code != 1 || !strings.Contains(r.err, "this is the Kafka port") {
			t.Errorf("%s at the Kafka port: exit code %d and %q", line, r.code, r.err)
		}
	}
}

func TestRecordTimeAgreesWithKafka(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	broker := nodetest.Start(t)
	b := broker.Proxy()
	day := func(d int) time.Time { return time.Date(2025, 12, d, 0, 0, 0, 0, time.UTC) }
	broker.Create("t", 1)
	for _, d := range []int{20, 21, 24, 22, 25} {
		broker.Add("t", 0, client.Record{Value: []byte("v"), Timestamp: day(d)})
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker.KafkaAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for d, want := range map[int]int{19: 0, 21: 1, 22: 2, 25: 4, 26: 5} {
		listed, err := kadm.NewClient(cl).ListOffsetsAfterMilli(t.Context(), day(d).UnixMilli(), "t")
		if got := listed["t"][0].Offset; err != nil || got != int64(want) {
			t.Errorf("day %d: Kafka's offset is %d, want %d: %v", d, got, want, err)
		}
		sought := mustRun(t, b, "", "groups", "seek", "s", "--yes", "-t", "t", "--to-datetime", day(d).Format("2006-01-02T15:04:05.000"), "--json")
		if !strings.Contains(strings.ReplaceAll(sought, " ", ""), fmt.Sprintf(`"to":%d`, want)) {
			t.Errorf("day %d: seek --to-datetime: %s, want offset %d", d, sought, want)
		}
		when := day(d).Format(time.RFC3339)
		for clock, want := range map[string]int{"--time=record": want, "--time=append": 0, "--timeout=1m": 0} {
			for _, group := range []string{"--timeout=1m", fmt.Sprint("--group=g", d, clock[7:9])} {
				if got := mustRun(t, b, "", "consume", "t", "--from", when, "-f", "%o", clock, group); got != "01234"[want:] {
					t.Errorf("consume --from %s %s %s printed the offsets %q", when, clock, group, got)
				}
			}
			mustRun(t, b, "", "groups", "seek", "s", "-t", "t", "--to", "latest", "--yes")
			got := mustRun(t, b, "", "groups", "seek", "s", "-t", "t", "--to", when, "--json", clock)
			if !strings.Contains(strings.ReplaceAll(got, " ", ""), fmt.Sprintf(`"to":%d`, want)) {
				t.Errorf("seek --to %s %s: %s, want offset %d", when, clock, got, want)
			}
		}
	}
}
