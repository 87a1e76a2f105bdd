package archive

import (
	"cmp"
	"time"
)

// An outage is a series of failed attempts without a success between them. The zero value is none.
type outage struct {
	since   time.Time // when the first began
	lasting error     // the latest, once they have gone on for warnInterval
}

func (o *outage) add(began time.Time, err error) {
	if o.since.IsZero() {
		o.since = began
	}
	if err != errNoProgress && time.Since(o.since) >= warnInterval {
		o.lasting = err
	}
}

// lastingFailure returns why the transfers or the deletions of l keep failing, or nil.
func (l *ledLog) lastingFailure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.outage.lasting, l.deletions.lasting)
}

// forgetFailures ends the outage of transfers. The caller holds l.mu.
func (l *ledLog) forgetFailures() {
	l.failures = 0
	l.failedUploads = 0
	l.outage = outage{}
}
