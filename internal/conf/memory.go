package conf

import (
	"fmt"
	"math"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// MemoryLimit is the memory that this process may use, in bytes, or 0 when nothing limits it: the lowest of GOMEMLIMIT and
// the limits of the control groups it is in.
func MemoryLimit() int64 { return lowerLimit(runtimeLimit(), ownCgroupLimit()) }

// lowerLimit returns the lower of two limits, where 0 means none.
func lowerLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// runtimeLimit returns the garbage collector's memory limit, or 0 if it has none.
func runtimeLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

func ownCgroupLimit() int64 {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	return cgroupLimit(string(groups), os.ReadFile)
}

// machineMemory returns the bytes of physical memory, or 0 on systems other than Linux.
func machineMemory() int64 {
	info, _ := os.ReadFile("/proc/meminfo")
	var kib int64
	_, _ = fmt.Sscanf(string(info), "MemTotal: %d kB", &kib)
	return kib << 10
}

// heapPercent is the part of the memory of a control group that is the process's own. The kernel takes from the rest for it: buffers of
// sockets, pages that are being written, files that are mapped.
const heapPercent = 80

// LimitMemory has the garbage collector keep this process within the memory of its control group, unless GOMEMLIMIT says something, and
// tells the limit that it keeps to; 0: none. Calls may repeat. Processors need nothing of the kind: the runtime reads that limit itself.
func LimitMemory() int64 {
	if limit := heapLimit(os.Getenv("GOMEMLIMIT"), ownCgroupLimit()); limit > 0 {
		debug.SetMemoryLimit(limit)
	}
	return runtimeLimit()
}

// heapLimit is what follows from the limit of the group; 0: nothing, as there is none or the variable wins.
func heapLimit(variable string, group int64) int64 {
	if variable != "" {
		return 0
	}
	return group / 100 * heapPercent
}

// cgroupLimit is the lowest memory limit of the groups in the text of /proc/self/cgroup and of those above them, 0 when
// there is none. In a container the mounted tree often begins at the group itself, so the top is looked at too.
func cgroupLimit(groups string, read func(string) ([]byte, error)) int64 {
	lowest := int64(0)
	look := func(file string) {
		text, err := read(file)
		if err != nil {
			return
		}
		n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if err != nil || n <= 0 || n >= 1<<60 { // version 1 writes a huge number for none, version 2 "max"
			return
		}
		lowest = lowerLimit(lowest, n)
	}
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 {
			continue
		}
		root, file := "/sys/fs/cgroup", "memory.max"
		switch {
		case fields[0] == "0" && fields[1] == "":
		case fields[1] == "memory":
			root, file = "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
		default:
			continue
		}
		for dir := path.Clean("/" + fields[2]); ; dir = path.Dir(dir) {
			look(path.Join(root, dir, file))
			if dir == "/" {
				break
			}
		}
	}
	return lowest
}
