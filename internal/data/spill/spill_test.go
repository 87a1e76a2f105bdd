package spill

import (
	"errors"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/segment"
)

func TestSorterMergesSpilledRuns(t *testing.T) {
	fsys := memfs.New(1, 1<<30)
	dir := segment.NewDir(fsys, "/data")
	reserve, err := diskspace.Open(diskspace.Config{Dir: "/data", FS: fsys})
	if err = errors.Join(err, fsys.MkdirAll(dir.LogPath(topology.LogID{}))); err != nil {
		t.Fatal(err)
	}
	defer reserve.Close()
	scratch := Scratch{Dir: dir, Reserve: reserve, Written: prometheus.NewCounter(prometheus.CounterOpts{Name: "written"})}
	sorter := scratch.NewSorter("test", 7)
	defer sorter.File.Remove()
	var want []Entry
	for i := range 100 {
		want = append(want, Entry{Key: [2]uint64{uint64(i % 3), uint64(i % 5)}, Offset: topology.Offset(i * 37 % 100)})
		if err := sorter.Add(want[i]); err != nil {
			t.Fatal(err)
		}
	}
	if sorter.File.Size == 0 {
		t.Fatal("nothing was spilled")
	}
	var got []Entry
	for err = sorter.Sort(); err == nil && sorter.Peek() != End; err = sorter.Next() {
		got = append(got, sorter.Peek())
	}
	if slices.SortFunc(want, Entry.compare); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
