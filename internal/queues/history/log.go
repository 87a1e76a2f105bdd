package history

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Estimated memory.
const (
	hourBytes   = 6 << 10
	endingBytes = 128 // with the slice's spare capacity, and without the strings
)

// log is the history of one queue on one topic.
type log struct {
	usedAt  time.Time
	hour    Hour
	endings []Ending // oldest first
	bytes   int64    // of the endings; hourBytes + bytes <= limit
	limit   int64
}

func (e *Event) bytes() int64 {
	return int64(endingBytes + len(e.Worker) + len(e.Reason) + e.Failure.Bytes())
}

func (l *log) add(p topology.Partition, e *Event) {
	l.hour.count(e)
	if e.Kind == Started {
		return
	}
	l.endings = append(l.endings, Ending{Event: *e, Partition: p})
	l.bytes += e.bytes()
	l.trim()
}

// trim drops the older half of a full log, so that each ending is moved about once.
func (l *log) trim() {
	for hourBytes+l.bytes > l.limit {
		older := (len(l.endings) + 1) / 2
		for i := range older {
			l.bytes -= l.endings[i].bytes()
		}
		l.endings = slices.Delete(l.endings, 0, older)
	}
}

func (l *log) resize(limit int64) {
	shrinks := limit < l.limit
	l.limit = limit
	if shrinks {
		l.trim()
		l.endings = slices.Clone(l.endings) // frees the spare capacity
	}
}

// appendEndings appends the last n endings, newest first.
func (l *log) appendEndings(list []Ending, topic, n int) []Ending {
	first := max(0, len(l.endings)-n)
	for _, e := range slices.Backward(l.endings[first:]) {
		e.Topic = int32(topic)
		list = append(list, e)
	}
	return list
}

func (l *log) complete(p topology.Partition, job *topology.QueueEntry) {
	for i := len(l.endings) - 1; i >= 0; i-- {
		if e := &l.endings[i]; e.Offset == job.Offset && e.Partition == p {
			e.Complete(job)
			return
		}
	}
}
