//go:build cluster

package libraries

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var archiveWait = flag.Duration("archive-wait", 2*time.Second, "replaces the minute of the recipe that writes files")

const archivePartitions = 3

// archiveSamples are the fields of records that an archive could alter, drop or fail on.
var archiveSamples = []string{
	`"key":"p-1","headers":[["a","1"],["a","2"]],"text":true,"value":"{\"price\": 12345678901234567.89}"`,
	`"key":null,"headers":[],"text":true,"value":"1e400"`,
	`"key":"é","headers":[["a",null]],"text":true,"value":"not JSON\n\u2028é"`,
	`"key":{"$base64":"/w=="},"headers":[["a",{"$base64":"/g=="}]],"value":{"$base64":"/wA="}`,
	`"key":"p-1","headers":[],"value":null`,
	`"key":null,"headers":[],"text":true,"value":"null"`,
	`"key":null,"headers":[],"text":true,"value":""`,
}

// testArchive runs the consuming guide's recipe that writes a topic into files, under live traffic and
// through crashes.
func (p *project) testArchive(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	b.CreateTopic(t, "parcels", archivePartitions, "")
	s := &archiveScene{T: t, reader: p.newGuideReader(t, b), broker: b, created: time.Now()}

	const periods = 3
	began := time.Now()
	program := s.start("", "")
	s.produceUntil("each partition has its files", func() bool { return s.fewestFiles() >= periods })
	for partition := range archivePartitions {
		files := s.files(partition)
		t.Logf("partition %d: %d files for %d records in %v", partition, len(files), s.end, time.Since(began))
		if most := int(time.Since(began) / *archiveWait); len(files) > most {
			t.Errorf("partition %d has %d files, want at most %d", partition, len(files), most)
		}
	}
	program.stop(t, syscall.SIGTERM)

	// The kills come before a file has its name, and before its records are committed.
	const link, sync = "os.link(", "descriptor = "
	for _, statement := range []string{link, sync} {
		program = s.start(statement, "os.kill(os.getpid(), 9); "+statement)
		s.produceUntil("the program crashes", program.hasEnded)
	}
	program = s.start("", "")
	before := s.fewestFiles()
	s.produceUntil("the next run continues", func() bool { return s.fewestFiles() > before+1 })

	// Lost commits can also repeat several files.
	b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/archive/seek", `{"topic":"parcels","to":"earliest","force":true}`)
	s.produce()
	for partition := range archivePartitions {
		var offsets []int
		harness.Eventually(t, timeout, "the files have the last record", func() bool {
			offsets = s.offsets(partition)
			return slices.Max(offsets) == s.end-1
		})
		for i, offset := range offsets {
			if offset != i {
				t.Fatalf("partition %d has a gap or a repetition: %v", partition, offsets)
			}
		}
	}
	program.stop(t, syscall.SIGTERM)
}

type archiveScene struct {
	*testing.T
	reader  *guideReader
	broker  *harness.Broker
	created time.Time
	end     int // of each partition
}

// start runs the recipe with one edit.
func (s *archiveScene) start(old, edited string) worker {
	source := recipe{page: "docs/streams/consuming.md", block: "archive.py"}.source(s.T)
	source = replaceOnce(s.T, source, "max_wait=60", fmt.Sprint("max_wait=", archiveWait.Seconds()))
	source = replaceOnce(s.T, source, old, edited)
	file := filepath.Join(s.TempDir(), "archive.py")
	check(s.T, os.WriteFile(file, []byte(brokerURL.ReplaceAllString(source, s.reader.address)), 0o644))
	return s.reader.start(s.T, s.reader.shell("exec python3 "+file)...)
}

// record returns the JSON record at an offset of each partition.
func (s *archiveScene) record(offset int) string {
	timestamp := s.created.UnixMilli() + int64(offset)
	return fmt.Sprintf(`{"offset":%d,"timestamp":%d,%s}`, offset, timestamp, archiveSamples[offset%len(archiveSamples)])
}

// produce adds a record to each partition.
func (s *archiveScene) produce() {
	for partition := range archivePartitions {
		path := fmt.Sprint("/v1/topic/parcels/messages?partition=", partition)
		s.broker.Must(s, http.StatusOK, "POST", harness.AdminPort, path, s.record(s.end), "Content-Type", "application/vnd.skein.records+json")
	}
	s.end++
}

func (s *archiveScene) produceUntil(what string, ok func() bool) {
	s.Helper()
	harness.Eventually(s, timeout, what, func() bool {
		s.produce()
		time.Sleep(*archiveWait / 100) // the pace of the traffic
		return ok()
	})
}

func (s *archiveScene) files(partition int) []string {
	files, err := filepath.Glob(filepath.Join(s.reader.workDir, "archive", "parcels", fmt.Sprint(partition), "*.jsonl"))
	check(s.T, err)
	return files
}

func (s *archiveScene) fewestFiles() int {
	var counts []int
	for partition := range archivePartitions {
		counts = append(counts, len(s.files(partition)))
	}
	return slices.Min(counts)
}

// offsets returns those in a partition's files, in the order of the files' names. It checks each record.
func (s *archiveScene) offsets(partition int) (offsets []int) {
	for _, file := range s.files(partition) {
		text, err := os.ReadFile(file)
		check(s.T, err)
		for line := range strings.Lines(string(text)) {
			var got, want map[string]any
			check(s.T, json.Unmarshal([]byte(line), &got))
			offset := int(got["offset"].(float64))
			check(s.T, json.Unmarshal([]byte(s.record(offset)), &want))
			if !reflect.DeepEqual(got, want) {
				s.Fatalf("%s has the line %s, want %s", file, line, s.record(offset))
			}
			offsets = append(offsets, offset)
		}
	}
	return offsets
}
