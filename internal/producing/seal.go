package producing

import "sync/atomic"

// sealJob shares the last batches of a group commit among several sealers.
type sealJob struct {
	commit  *groupCommit
	batches []*batch
	taken   atomic.Int32
}

// sealSome seals batches until none is left.
func (s *sealJob) sealSome() {
	for {
		i := int(s.taken.Add(1)) - 1
		if i >= len(s.batches) {
			return
		}
		s.batches[i].seal()
		s.commit.sealing.Done()
	}
}

// minParallelSeal is the number of bytes whose compression costs as much as waking a goroutine.
const minParallelSeal = 16 << 10

// sealOpen seals the batches that are open when gc closes, in parallel if they are large enough.
func (c *Coalescer) sealOpen(gc *groupCommit) {
	var few [16]*batch
	open, size := few[:0], 0
	for _, b := range gc.order {
		b.mu.Lock()
		if b.open != nil {
			size += b.open.builder.Size()
			open = append(open, b.close())
		}
		b.mu.Unlock()
	}
	if len(open) < 2 || size < minParallelSeal {
		for _, rb := range open {
			rb.seal()
		}
		return
	}
	s := &sealJob{commit: gc, batches: append([]*batch(nil), open...)}
	gc.sealing.Add(len(open))
	for range min(len(open)-1, cap(c.sealJobs)) {
		select {
		case c.sealJobs <- s:
		default:
		}
	}
	s.sealSome()
}

// runSealer seals batches until stop closes.
func (c *Coalescer) runSealer(stop <-chan struct{}) {
	for {
		select {
		case rb := <-c.seals:
			gc := rb.commit
			rb.seal()
			gc.sealing.Done()
		case s := <-c.sealJobs:
			s.sealSome()
		case <-stop:
			return
		}
	}
}
