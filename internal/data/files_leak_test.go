package data_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/data"
)

// A consumer at the high watermark reads nothing while later records wait for a quorum. That must
// not keep the segment open, or its space would outlive retention and topic deletion.
func TestEmptyReadReleasesItsFile(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushAlways)
	k.write(1, 6)
	uncommitted := &data.Append{Log: keyedID, Version: 1, Batch: (&rig{now: k.now}).batch("a", 4)}
	k.store.Commit([]*data.Append{uncommitted})
	k.must(uncommitted.Err)
	if res, _, err := k.store.Read(keyedID, 4, 1<<20, nil); err != nil || res.Next != 4 {
		t.Fatalf("Read = %+v, %v", res, err)
	}
	k.must(k.store.DropTopic(keyedID.Topic))
	if n := k.store.OpenFiles(); n != 0 {
		t.Errorf("%d files are still open", n)
	}
}
