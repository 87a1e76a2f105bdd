package topology

import (
	"errors"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
)

func TestMessageIDNamesItsJob(t *testing.T) {
	for _, id := range []JobID{
		NewJobID("jobs", 0, 0, 0),
		NewJobID("jobs", 3, 17, -1),
		NewJobID("jobs.fifo", token.MaxSize-1, 1<<48-1, 4_000_000_000_000),
	} {
		u := id.MessageID()
		if u.Version() != 8 || u.Variant() != uuid.RFC4122 {
			t.Errorf("%s is not a version 8 UUID", u)
		}
		if got, err := ParseJobIDIn(id.Topic, ` "`+u.String()+`"`); err != nil || got != id {
			t.Errorf("%s parses as %s, want %s: %v", u, got, id, err)
		}
		if got, err := ParseJobIDIn("other", u.String()); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s selects the job %s of another queue", u, got)
		}
	}
}

// Applications store ids, so the format must not change.
func TestMessageIDFormat(t *testing.T) {
	const want = "00000000-0011-8e6a-8004-e1a2b12dc2cb"
	if got := NewJobID("images", 4, 17, 1798268895947).MessageID().String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
