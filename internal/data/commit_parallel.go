package data

import (
	"fmt"
	"runtime"
	"slices"
)

// One core copies about 1 GB/s into the page cache, which is less than a fast disk takes. A large
// commit therefore leaves the steps that touch every byte to workers:
//
//  1. They verify the checksums, each of some batches.
//  2. They write the parts, and sync those of a direct commit.
//
// The committer holds commitMu and waits meanwhile. A worker changes only its own appends or part, and
// no state of the store. The committer fails the damaged logs afterwards, and writes the journal
// record once every part has its outcome. A small commit starts no goroutine.

// commitWorkers is the most workers of a commit. Producers wait for all syncs of a direct commit, so on
// a slow disk each further round of them adds a sync to their latency.
const commitWorkers = 16

// pieceBytes returns the amount of copying that pays for a goroutine or a system call.
func (c *committer) pieceBytes() int64 { return max(1, c.cfg.directBytes/2) }

// copiers returns how many goroutines should share the work on that many bytes.
func (c *committer) copiers(bytes int64) int {
	pieces := bytes / c.pieceBytes()
	if pieces < 2 {
		return 1
	}
	return min(int(pieces), c.cfg.commitWorkers, runtime.GOMAXPROCS(0))
}

// verify sets the header and the error of each append.
func (c *committer) verify(appends []*Append) {
	c.headers = slices.Grow(c.headers[:0], len(appends))[:len(appends)]
	var bytes int64
	for _, a := range appends {
		bytes += int64(len(a.Batch))
	}
	if workers := c.copiers(bytes); workers > 1 {
		workerPool{workers: workers}.run(len(appends), func(i int) { c.verifyBatch(i, appends[i]) })
		return
	}
	for i, a := range appends {
		c.verifyBatch(i, a)
	}
}

func (c *committer) verifyBatch(i int, a *Append) {
	c.headers[i], a.Err = checkBatch(a.Batch)
	if a.Err != nil {
		a.Err = fmt.Errorf("append to %s: %w", a.Log, a.Err)
	}
}

// writeParts writes the prepared parts, and gives each its own outcome.
func (c *committer) writeParts() {
	workers := c.copiers(c.size())
	if c.isDirect() {
		workers = c.cfg.commitWorkers // they mostly wait for the disk
	}
	if workers > 1 {
		workerPool{workers: workers}.run(len(c.parts), c.writePart)
	} else {
		for i := range c.parts {
			c.writePart(i)
		}
	}
	for i := range c.parts {
		if p := &c.parts[i]; p.damage != nil {
			c.writes.fail(p.log, p.damage)
		}
	}
}

func (c *committer) writePart(i int) {
	p := &c.parts[i]
	if p.err == nil {
		p.err = c.write(p)
	}
	if p.err == nil && c.isDirect() {
		p.err = c.sync(p)
	}
}
