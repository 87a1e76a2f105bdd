//go:build cluster

package libraries

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const (
	parcelCount = 30
	deadLetters = 3
)

var (
	programEdit   = regexp.MustCompile("In `tracking.py`, change `(.+?)` to\\s`(.+?)`")
	giveUpCommand = regexp.MustCompile(`To give up +(broker .*)`)
)

// testProjection takes the consuming guide's projection, commands and edits from the page. After each
// event in the life of a topic, the table must equal one that the test keeps.
func (p *project) testProjection(t *testing.T) {
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_RETENTION_AGE": "2s"}})
	page := recipe{page: "docs/streams/consuming.md"}.source(t)
	s := &projectionScene{T: t, reader: p.newGuideReader(t, b), broker: b}
	command := func(part string) string {
		line := regexp.MustCompile(`(?m)^broker .*` + part + `.*`).FindString(page)
		if line == "" {
			t.Fatalf("the guide has no command with %q", part)
		}
		return line
	}
	edits := programEdit.FindAllStringSubmatch(page, -1)
	if len(edits) != 2 {
		t.Fatalf("the guide edits its program %d times, want a fix and a new name", len(edits))
	}
	fix, rename := edits[0], edits[1]

	s.run(command("create parcels"))
	source := recipe{page: "docs/streams/consuming.md", block: "tracking.py"}.source(t)
	program := s.start(source)
	for range 4 {
		s.advanceAll()
	}
	s.wantTable("tracking", "the start")

	s.run("broker topics config parcels --partitions 48")
	s.advanceAll()
	s.wantTable("tracking", "added partitions")

	for parcel := range deadLetters {
		s.advance(parcel, "fee")
		s.giveUpBlockedRecord()
	}
	s.advanceAll()
	harness.Eventually(t, timeout, "newer events overtake the dead letters", func() bool {
		return strings.Count(s.table("tracking"), "|step-7|") == deadLetters
	})
	program.stop(t, syscall.SIGTERM)
	source = strings.Replace(source, fix[1], fix[2], 1)
	s.start(source)
	s.run(command("--redeliver"))
	s.wantTable("tracking", "redelivered dead letters")

	s.run(strings.TrimSuffix(command("--to 15m"), "--dry-run"))
	s.advanceAll()
	s.wantTable("tracking", "a replay")

	outlastTheRetention(t, b, "other")
	s.start(strings.Replace(source, rename[1], rename[2], 1))
	s.wantTable("tracking-2", "a rebuild")
}

type projectionScene struct {
	*testing.T
	reader  *guideReader
	broker  *harness.Broker
	parcels [parcelCount]struct{ version, cost int }
}

func (s *projectionScene) run(command string) string {
	return s.reader.run(s.T, s.reader.shell(command)...)
}

func (s *projectionScene) start(source string) worker {
	file := filepath.Join(s.TempDir(), "tracking.py")
	check(s.T, os.WriteFile(file, []byte(brokerURL.ReplaceAllString(source, s.reader.address)), 0o644))
	return s.reader.start(s.T, s.reader.shell("exec python3 "+file)...)
}

// advance produces a parcel's next event, whose cost has the given name.
func (s *projectionScene) advance(parcel int, costField string) {
	p := &s.parcels[parcel]
	p.version++
	cost := 10*p.version + parcel
	p.cost += cost
	event := fmt.Sprintf(`{"version":%d,"step":"step-%[1]d",%q:%d}`, p.version, costField, cost)
	s.broker.MustProduce(s, "parcels", fmt.Sprintf("parcel-%02d", parcel), event)
}

func (s *projectionScene) advanceAll() {
	for parcel := range parcelCount {
		s.advance(parcel, "cost")
	}
}

// giveUpBlockedRecord runs the command that the CLI suggests, and waits until the group continues.
func (s *projectionScene) giveUpBlockedRecord() {
	suggestion := func() []string { return giveUpCommand.FindStringSubmatch(s.run("broker groups blocked tracking")) }
	var match []string
	harness.Eventually(s, timeout, "a record is blocked", func() bool {
		match = suggestion()
		return match != nil
	})
	s.run(match[1])
	harness.Eventually(s, timeout, "no record is blocked", func() bool { return suggestion() == nil })
}

// table returns the projection's rows, or an error's text while it does not exist.
func (s *projectionScene) table(name string) string {
	const query = `import sqlite3, sys
for row in sqlite3.connect(sys.argv[1]).execute("SELECT * FROM parcels ORDER BY id"):
    print(*row, sep="|")`
	out, _ := s.reader.command(s.T, "python3", "-c", query, filepath.Join(s.reader.workDir, name+".db")).CombinedOutput()
	return string(out)
}

// wantTable waits until the table of a group is right.
func (s *projectionScene) wantTable(name, event string) {
	var want strings.Builder
	for i, p := range s.parcels {
		fmt.Fprintf(&want, "parcel-%02d|%d|step-%[2]d|%d\n", i, p.version, p.cost)
	}
	var got string
	defer func() {
		if got != want.String() {
			s.Logf("got the table\n%s\nwant\n%s", got, &want)
		}
	}()
	harness.Eventually(s, timeout, "the table is right after "+event, func() bool {
		got = s.table(name)
		return got == want.String()
	})
}
