//go:build kafka

package kafkaclients

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	partitions = 7 // not a power of two, so that hashes that differ only in sign disagree
	keys       = 50
)

// client is the command line of a driver in testdata. Records are lines of KEY, a tab and VALUE.
// Each driver has these commands:
//
//	produce BROKER TOPIC CODEC        produce the records on standard input
//	consume BROKER TOPIC GROUP COUNT  print COUNT records, commit and leave
//	transact BROKER TOPIC             produce the records in a transaction
type client []string

var kcat = client{"bash", "testdata/kcat.sh"}

func (c client) command(t *testing.T, records []string, args ...string) *exec.Cmd {
	cmd := command(t, 45*time.Second, slices.Concat(c, args)...)
	cmd.Stdin = strings.NewReader(strings.Join(records, ""))
	return cmd
}

func (s *suite) testDefaults(t *testing.T) {
	codecs := []string{"none", "gzip", "snappy", "lz4", "zstd"}
	test := func(t *testing.T, c client, partitioner string, codecs []string) {
		topic := strings.ReplaceAll(t.Name(), "/", ".")
		_, err := s.admin.CreateTopic(t.Context(), partitions, -1, map[string]*string{"partitioner": &partitioner}, topic)
		check(t, err)
		parallel(t, "curl", func(t *testing.T) { s.exchangeWithCurl(t, c, topic, codecs) })
		parallel(t, "compaction", func(t *testing.T) { s.consumeCompacted(t, c, topic+".compacted") })
		parallel(t, "transaction", func(t *testing.T) {
			topic, records := topic+".transaction", []string{"a\t1\n", "b\t2\n", "c\t3\n"}
			s.broker.CreateTopic(t, topic, partitions, "")
			output(t, c.command(t, records, "transact", s.addr, topic))
			wantRecords(t, output(t, c.command(t, nil, "consume", s.addr, topic, topic, "3")), records)
		})
	}
	parallel(t, "kcat", func(t *testing.T) { test(t, kcat, "crc32", codecs) })
	parallel(t, "confluent-kafka", func(t *testing.T) {
		test(t, python(t, "testdata/confluent.py"), "crc32", codecs)
	})
	parallel(t, "confluent-kafka with an unstable offset", func(t *testing.T) {
		s.broker.CreateTopic(t, "unstable", 2, "")
		script := client(python(t, "testdata/unstable_offset.py"))
		if got := output(t, script.command(t, nil, s.addr, "unstable")); got != "9\n" {
			t.Errorf("the consumer started at %q, want offset 9", got)
		}
	})
	parallel(t, "kafkajs", func(t *testing.T) {
		test(t, node(t, "testdata/kafkajs.mjs"), "murmur2", codecs[:2])
	})
	parallel(t, "sarama", func(t *testing.T) {
		test(t, goProgram(t, "testdata/sarama"), "fnv1a", codecs)
	})
	parallel(t, "KIP-848", func(t *testing.T) {
		c := client(python(t, "testdata/confluent.py"))
		s.broker.CreateTopic(t, "kip848", 1, "")
		for _, source := range []string{"first", "resumed"} {
			s.curl(t, "kip848", records(source))
			wantRecords(t, output(t, c.command(t, nil, "consume", s.addr, "kip848", "kip848", strconv.Itoa(keys), "group.protocol=consumer")), records(source))
		}
	})
}

// exchangeWithCurl checks that c and HTTP clients read each other's records and partition alike.
func (s *suite) exchangeWithCurl(t *testing.T, c client, topic string, codecs []string) {
	consume := func(want []string) {
		t.Helper()
		wantRecords(t, output(t, c.command(t, nil, "consume", s.addr, topic, topic, strconv.Itoa(len(want)))), want)
	}
	var own []string
	for _, codec := range codecs {
		output(t, c.command(t, records(codec), "produce", s.addr, topic, codec))
		own = append(own, records(codec)...)
	}
	consume(own)
	posted := records("curl")
	s.curl(t, topic, posted)
	consume(posted) // a new member resumes at the committed offsets

	var read strings.Builder
	partitionOf := map[string]int{}
	for p, stored := range s.broker.ReadAll(t, topic, partitions) {
		for _, r := range stored {
			var key, value string
			check(t, json.Unmarshal(r.Key, &key))
			check(t, json.Unmarshal(r.Value, &value))
			if other, seen := partitionOf[key]; seen && other != p {
				t.Errorf("key %q is in partitions %d and %d", key, other, p)
			}
			partitionOf[key] = p
			fmt.Fprintf(&read, "%s\t%s\n", key, value)
		}
	}
	wantRecords(t, read.String(), append(own, posted...))
}

// consumeCompacted checks that c reads past a batch that lost all of its records, and one that lost
// every second record including the last.
func (s *suite) consumeCompacted(t *testing.T, c client, topic string) {
	s.broker.CreateTopic(t, topic, 1, `{"cleanupPolicy":"compact","segmentMs":1000}`)
	want := records("second")
	s.curl(t, topic, records("first"))
	s.curl(t, topic, want)
	var updates []string
	for i, r := range records("third") {
		if i%2 == 1 {
			want[i], updates = r, append(updates, r)
		}
	}
	s.curl(t, topic, updates)
	harness.Eventually(t, time.Minute, "compaction on the leader", func() bool {
		return strings.Count(output(t, command(t, time.Minute, "kcat", "-b", s.addr, "-C", "-e", "-t", topic)), "\n") == keys
	})
	wantRecords(t, output(t, c.command(t, nil, "consume", s.addr, topic, topic, strconv.Itoa(keys))), want)
}

func (s *suite) curl(t *testing.T, topic string, records []string) {
	var body strings.Builder
	for _, r := range records {
		key, value, _ := strings.Cut(strings.TrimSuffix(r, "\n"), "\t")
		fmt.Fprintf(&body, `{"key":%q,"value":%q,"text":true}`+"\n", key, value)
	}
	output(t, command(t, time.Minute, "curl", "-sS", "--fail-with-body", "--data-binary", body.String(),
		"-H", "Content-Type: application/vnd.skein.records+json", s.broker.URL(harness.AdminPort, "/v1/topic/"+topic+"/messages")))
}

func (s *suite) testSCRAM(t *testing.T) {
	addr := s.securedAddr
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		topic, want := mechanism, records(mechanism)
		login := func(password string, args ...string) *exec.Cmd {
			return kcat.command(t, want, append(args, "-Xsecurity.protocol=SASL_SSL", "-Xssl.ca.location="+s.security.CAFile,
				"-Xsasl.mechanism="+mechanism, "-Xsasl.username=admin", "-Xsasl.password="+password)...)
		}
		output(t, login(s.security.AdminPassword, "produce", addr, topic, "none"))
		wantRecords(t, output(t, login(s.security.AdminPassword, "consume", addr, topic, topic, strconv.Itoa(keys))), want)
		wantFailure(t, login("wrong", "produce", addr, topic, "none"), "SASL authentication error")
	}
}

// records returns one record per key. The values repeat, because clients skip useless compression.
func records(source string) (lines []string) {
	for i := range keys {
		lines = append(lines, fmt.Sprintf("clé-%d\t%d%s\n", i*i*i, i, strings.Repeat(" from "+source, 20)))
	}
	return lines
}

// wantRecords compares records, including their order within each key.
func wantRecords(t *testing.T, output string, want []string) {
	t.Helper()
	byKey := func(a, b string) int { return strings.Compare(strings.Split(a, "\t")[0], strings.Split(b, "\t")[0]) }
	got, want := slices.SortedStableFunc(strings.Lines(output), byKey), slices.SortedStableFunc(slices.Values(want), byKey)
	if !slices.Equal(got, want) {
		t.Fatalf("got %d records: %.24q\nwant %d: %.24q", len(got), got, len(want), want)
	}
}
