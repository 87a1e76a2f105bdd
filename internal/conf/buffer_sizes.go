package conf

// A broker with this much memory has buffers of their usual sizes. Beyond it, they grow in proportion.
const usualMemory = 2 << 30

// machineShare is the part of a machine that a broker without a limit plans with: one in so many. The
// page cache and other processes need the rest.
const machineShare = 16

// bufferSize derives the default size of a buffer from the broker's memory.
type bufferSize struct {
	share int64 // a small broker gives it one part in so many
	usual int64
	most  int64
}

var (
	// A larger backlog of writes would outlast the timeouts of clients on an ordinary disk.
	writeBudget = bufferSize{share: 4, usual: 64 << 20, most: 512 << 20}
	readBudget  = bufferSize{share: 8, usual: 64 << 20, most: 512 << 20}
	// A follower buffers what its leaders have in flight, however little memory it has itself.
	window = bufferSize{share: 32, usual: 16 << 20, most: 64 << 20}
)

const leastWindow = 1 << 20

func (b bufferSize) of(memory int64) int64 {
	if memory <= usualMemory {
		return min(memory/b.share, b.usual)
	}
	const mib = 1 << 20
	grown := memory / (usualMemory / b.usual)
	return min(grown/mib*mib, b.most)
}

// brokerMemory returns the memory from which the default sizes follow, in bytes.
func (sys system) brokerMemory() int64 {
	limit, machine := sys.memoryLimit(), sys.machineMemory()
	if limit <= 0 {
		return max(machine/machineShare, usualMemory)
	}
	return min(limit, max(machine, usualMemory)) // a limit may exceed the machine
}
