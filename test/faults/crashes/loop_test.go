//go:build faults

package crashes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sys/unix"
)

// loopDisk is a file system in an image file of the test's own. It needs root.
type loopDisk struct {
	device string
	dir    string // the mount point
}

func newLoopDisk(t *testing.T, fs string) loopDisk {
	t.Helper()
	harness.Need(t, "losetup", "mkfs."+fs)
	image := filepath.Join(t.TempDir(), "image")
	noError(t, os.WriteFile(image, nil, 0o600))
	noError(t, os.Truncate(image, 400<<20)) // XFS needs 300 MiB
	runTool(t, "mkfs."+fs, "-q", image)
	d := loopDisk{device: runTool(t, "losetup", "--find", "--show", image), dir: t.TempDir()}
	t.Cleanup(func() { runTool(t, "losetup", "--detach", d.device) })
	return d
}

func runTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s (this test needs root): %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// mount mounts the disk until the test ends.
func (d loopDisk) mount(t *testing.T) {
	t.Helper()
	runTool(t, "mount", d.device, d.dir)
	t.Cleanup(func() { noError(t, unix.Unmount(d.dir, unix.MNT_DETACH)) })
}

// boot makes a broker start as if on a machine that has just booted: with a new boot id, and with
// the disk freshly mounted. Both mounts are private to the process, and end with it.
func (d loopDisk) boot(t *testing.T, o *harness.Options) {
	bootID := filepath.Join(t.TempDir(), "boot_id")
	noError(t, os.WriteFile(bootID, []byte(uuid.NewString()+"\n"), 0o600))
	const script = `mount "$1" "$2" && mount --bind "$3" /proc/sys/kernel/random/boot_id && shift 3 && exec "$@"`
	o.Dir = filepath.Join(d.dir, "data")
	o.Wrapper = []string{"unshare", "--mount", "sh", "-c", script, "sh", d.device, d.dir, bootID}
}

// FS_IOC_SHUTDOWN and its flag, from linux/fs.h.
const (
	ioctlShutdown = 0x8004587d
	noLogFlush    = 2
)

// cutPower shuts down the file system of a broker that was started by boot. Whatever is only in the
// page cache or in the unwritten part of the file system's log is lost.
func (d loopDisk) cutPower(t *testing.T, b *harness.Broker) {
	t.Helper()
	root, err := os.Open(fmt.Sprintf("/proc/%d/root%s", b.PID(), d.dir))
	noError(t, err)
	defer root.Close()
	var mounted, device unix.Stat_t
	noError(t, unix.Fstat(int(root.Fd()), &mounted))
	noError(t, unix.Stat(d.device, &device))
	if mounted.Dev != device.Rdev { // the call would stop one of the machine's own file systems
		t.Fatalf("%s is on device %#x, not on %s", root.Name(), mounted.Dev, d.device)
	}
	noError(t, unix.IoctlSetPointerInt(int(root.Fd()), ioctlShutdown, noLogFlush))
}
