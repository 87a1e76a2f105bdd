package read

// A shared reader's writers send the queued events of idle streams. Waking each stream's own goroutine for every
// event would cost about as much as the write itself.
//
// A write can block for as long as its client stalls. So before a writer takes on a member, it makes sure
// that another writer is about to start. That one runs as soon as the first blocks or a processor is
// free, and does the same. No member therefore waits for the client of another.

// markReady has a writer visit m. The caller holds mu, and must call ensureWriter.
func (sr *sharedReader) markReady(m *member) {
	if !m.isReady {
		m.isReady = true
		sr.ready = append(sr.ready, m)
	}
}

// ensureWriter starts a writer if members are ready, unless one is starting. The caller holds mu.
func (sr *sharedReader) ensureWriter() {
	if len(sr.ready) > 0 && !sr.isWriterStarting {
		sr.isWriterStarting = true
		go sr.writeReady()
	}
}

// writeReady visits the ready members until none is left. It blocks only while it holds the lock of a
// stream, which waits for it before it ends.
func (sr *sharedReader) writeReady() {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.isWriterStarting = false
	for len(sr.ready) > 0 {
		m := sr.ready[0]
		sr.ready[0] = nil
		sr.ready = sr.ready[1:]
		m.isReady = false
		sr.ensureWriter()

		sr.mu.Unlock()
		m.writeOrWake()
		sr.mu.Lock()
	}
}
