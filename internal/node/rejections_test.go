package node

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusalsAreToldWhileTheyLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r rejections
		r.record(2, "ordinal", "the lists differ")
		r.record(0, "cluster", "another cluster")
		list := r.troubles()
		if len(list) != 2 || *list[0].Peer != 0 || !strings.Contains(list[1].What, "rejected by broker 2: the lists differ") || !strings.Contains(list[0].Do, "data directory") || list[1].Do == list[0].Do {
			t.Errorf("%+v", list)
		}
		time.Sleep(rejectionTTL / 2)
		r.record(2, "ordinal", "the lists differ")
		time.Sleep(rejectionTTL/2 + 1)
		if list := r.troubles(); len(list) != 1 || *list[0].Peer != 2 {
			t.Errorf("later %+v", list)
		}
	})
}

func TestRepeatedRejectionIsNotNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r rejections
		if !r.record(1, "version", "") || r.record(1, "version", "") || !r.record(2, "version", "") {
			t.Error("only the first rejection by each peer is new")
		}
		time.Sleep(rejectionTTL + 1)
		if !r.record(1, "version", "") {
			t.Error("a rejection that returns after it has expired is new")
		}
	})
}
