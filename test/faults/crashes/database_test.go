//go:build faults

package crashes

import (
	"bytes"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var damageAll = flag.Bool("damage.all", false, "damage every database file, not only the manifest and the write-ahead logs")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func stopCleanly(t *testing.T, b *harness.Broker) {
	t.Helper()
	_, err := b.Stop(30 * time.Second)
	must(t, err)
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	must(t, os.RemoveAll(to))
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", from, err, out)
	}
}

// fileStates returns the size and modification time of each file below dir, by relative path.
func fileStates(t *testing.T, dir string) map[string]string {
	t.Helper()
	states := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			states[name] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return states
}

// tryStart returns once the broker is ready or has exited.
func tryStart(t *testing.T, o harness.Options) *harness.Broker {
	t.Helper()
	o.NoReady = true
	b := harness.Start(t, o)
	if err := b.WaitReady(30 * time.Second); err != nil && b.Alive() {
		t.Fatal(err)
	}
	return b
}

// Damage to a file under db/ ends in all records, or in a refusal whose remedy restores them.
// TestDamagedFiles in package localdb covers every file, at more positions.
func TestDamagedDatabase(t *testing.T) {
	const runs, records = 3, 7
	disk := smallDisk(t, 128) // keeps the journal, and so each copy, small
	o := harness.Options{Dir: filepath.Join(disk, "broker"), Host: harness.FreeHost(t), Env: map[string]string{"SKEIN_RESERVE_BYTES": "1MiB"}}
	db := filepath.Join(o.Dir, "db")
	for run := range runs {
		b := harness.Start(t, o)
		b.CreateTopic(t, fmt.Sprint("t", run), 1, "")
		for i := range records {
			b.MustProduce(t, fmt.Sprint("t", run), "k", strconv.Itoa(i))
		}
		if run < runs-1 {
			stopCleanly(t, b)
			copyTree(t, db, filepath.Join(disk, "older-db"))
		}
		b.Kill()
	}
	copyTree(t, o.Dir, filepath.Join(disk, "killed"))
	stopCleanly(t, harness.Start(t, o))
	copyTree(t, o.Dir, filepath.Join(disk, "stopped"))

	var cases, refused int
	check := func(t *testing.T) {
		cases++
		b := tryStart(t, o)
		if !b.Alive() {
			refused++
			for _, log := range []string{b.Log(), tryStart(t, o).Log()} {
				if !strings.Contains(log, "damaged: "+db) || !strings.Contains(log, "move "+db) || strings.Contains(log, "goroutine ") {
					t.Fatalf("want a refusal with cause and remedy, got:\n%s", log)
				}
			}
			must(t, os.RemoveAll(db))
			b = harness.Start(t, o)
		}
		defer b.Kill()
		for run := range runs {
			if got, damaged, _ := b.ReadPartition(t, fmt.Sprint("t", run), 0, 0); len(got) != records || len(damaged) > 0 {
				t.Errorf("topic %d has %d of %d records; damaged: %v", run, len(got), records, damaged)
			}
		}
	}
	for _, state := range []string{"killed", "stopped"} {
		source := filepath.Join(disk, state)
		for name := range fileStates(t, filepath.Join(source, "db")) {
			if !*damageAll && name != "kv/MANIFEST" && filepath.Ext(name) != ".mem" {
				continue
			}
			content, err := os.ReadFile(filepath.Join(source, "db", name))
			must(t, err)
			variants := map[string][]byte{"deleted": nil}
			if len(content) > 0 {
				end := len(bytes.TrimRight(content, "\x00"))
				flipped := bytes.Clone(content)
				flipped[max(0, end-9)] ^= 1
				maps.Copy(variants, map[string][]byte{"flipped": flipped, "truncated": content[:end/2+1], "emptied": {}})
			}
			for how, content := range variants {
				t.Run(state+"/"+name+"/"+how, func(t *testing.T) {
					copyTree(t, source, o.Dir)
					must(t, os.Remove(filepath.Join(db, name)))
					if content != nil {
						must(t, os.WriteFile(filepath.Join(db, name), content, 0o600))
					}
					check(t)
				})
			}
		}
		t.Run(state+"/older copy", func(t *testing.T) {
			copyTree(t, source, o.Dir)
			copyTree(t, filepath.Join(disk, "older-db"), db)
			check(t)
		})
	}
	t.Logf("%d cases, %d refused", cases, refused)
}

// A broker that does not get the lock changes nothing in the data directory.
func TestLockedDirectory(t *testing.T) {
	owner := harness.Start(t, harness.Options{})
	stopCleanly(t, owner)
	lock, err := os.Open(filepath.Join(owner.Dir, "db", "LOCK"))
	must(t, err)
	defer lock.Close()
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	before := fileStates(t, owner.Dir)

	list := filepath.Join(t.TempDir(), "brokers")
	must(t, os.WriteFile(list, []byte("# epoch 1\n"+owner.Host+"\n"), 0o600))
	for _, args := range [][]string{{"serve"}, {"dev"}, {"serve", "--brokers=", "--brokers-file", list}} {
		b := tryStart(t, harness.Options{Args: args, Dir: owner.Dir, Host: owner.Host, Env: map[string]string{"SKEIN_RESERVE_BYTES": "1MiB"}})
		if b.Alive() || !strings.Contains(b.Log(), "is in use") {
			t.Fatalf("%v was not refused:\n%s", args, b.Log())
		}
		if after := fileStates(t, owner.Dir); !maps.Equal(before, after) {
			t.Fatalf("%v changed the directory from\n%v\nto\n%v", args, before, after)
		}
	}
}
