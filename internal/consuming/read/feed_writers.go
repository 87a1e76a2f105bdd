package read

// A feed's writers send the queued events of idle streams. Waking each stream's own goroutine for every
// event would cost about as much as the write itself.
//
// A write can block for as long as its client stalls. So before a writer takes on a member, it makes sure
// that another writer is about to start. That one runs as soon as the first blocks or a processor is
// free, and does the same. No member therefore waits for the client of another.

// markReady has a writer visit m. The caller holds mu, and must call ensureWriter.
func (f *feed) markReady(m *member) {
	if !m.isReady {
		m.isReady = true
		f.ready = append(f.ready, m)
	}
}

// ensureWriter starts a writer if members are ready, unless one is starting. The caller holds mu.
func (f *feed) ensureWriter() {
	if len(f.ready) > 0 && !f.isWriterStarting {
		f.isWriterStarting = true
		go f.writeReady()
	}
}

// writeReady visits the ready members until none is left. It blocks only while it holds the lock of a
// stream, which waits for it before it ends.
func (f *feed) writeReady() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isWriterStarting = false
	for len(f.ready) > 0 {
		m := f.ready[0]
		f.ready[0] = nil
		f.ready = f.ready[1:]
		m.isReady = false
		f.ensureWriter()

		f.mu.Unlock()
		m.writeOrWake()
		f.mu.Lock()
	}
}
