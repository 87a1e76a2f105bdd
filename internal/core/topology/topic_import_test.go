package topology

import (
	"errors"
	"testing"
)

func TestM3OnlyAFinishedImportIsOpen(t *testing.T) {
	for state, want := range map[ImportState]error{
		"": nil, ImportDone: nil, ImportFollowing: ErrConflict,
		ImportRestoring: ErrUnavailable, ImportDraining: ErrUnavailable, ImportFailingOver: ErrUnavailable, "from a later release": ErrUnavailable,
	} {
		topic := Topic{Import: TopicImport{State: state}}
		if err := topic.CheckOpen(); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", state, err, want)
		}
	}
}
