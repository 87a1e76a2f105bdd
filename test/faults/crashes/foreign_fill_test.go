//go:build faults

package crashes

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sys/unix"
)

// TestAnotherProgramFillsTheDisk commits offsets on a disk without free space, restarts the broker
// there, and frees space by deleting a topic.
func TestAnotherProgramFillsTheDisk(t *testing.T) {
	for _, fs := range []string{"ext4", "xfs", "btrfs"} {
		t.Run(fs, func(t *testing.T) {
			t.Parallel()
			disk := newLoopDisk(t, fs)
			disk.mount(t)
			o := harness.Options{Dir: filepath.Join(disk.dir, "data"), Host: harness.FreeHost(t)}
			b := harness.Start(t, o)
			rng, _ := random(t)
			b.CreateTopic(t, "large", 1, "")
			b.CreateTopic(t, "kept", 1, "")
			b.MustProduce(t, "kept", "k", "1")
			noise := make([]byte, 256<<10)
			for range 160 {
				for i := range noise {
					noise[i] = 'a' + byte(rng.Uint32()%26)
				}
				b.MustProduce(t, "large", "k", `"`+string(noise)+`"`)
			}

			fillDurably(t, disk)
			for i := range 300 {
				consumer := fmt.Sprint("c", i)
				b.Register(t, consumer, consumer, "kept")
				if records, _, err := b.Poll(consumer, "wait=10s"); err != nil || len(records) != 1 {
					t.Fatalf("poll %d: %v, %v", i, records, err)
				}
				b.Must(t, http.StatusNoContent, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId="+consumer, "")
			}
			if status, err := b.Produce("kept", "k", "2"); status != http.StatusInsufficientStorage {
				t.Fatalf("produce on a full disk: %d, %v", status, err)
			}

			b.Kill()
			fillDurably(t, disk)
			b = harness.Start(t, o)
			if body := b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/v1/groups/c299", "").Body; !strings.Contains(body, `"committed":1`) {
				t.Errorf("the last group lost its offset: %s", body)
			}
			fillDurably(t, disk)
			b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/topics/large", "")
			harness.Eventually(t, time.Minute, "produce works again", func() bool {
				status, _ := b.Produce("kept", "k", "2")
				return status == http.StatusOK
			})
		})
	}
}

// fillDurably also takes the space that a file system releases when it writes its cache back.
func fillDurably(t *testing.T, disk loopDisk) {
	t.Helper()
	dir, err := unix.Open(disk.dir, unix.O_RDONLY, 0)
	noError(t, err)
	defer unix.Close(dir)
	for range 3 {
		fill(t, filepath.Join(disk.dir, "foreign"))
		noError(t, unix.Syncfs(dir))
	}
}
