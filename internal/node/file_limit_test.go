package node

import "testing"

func TestShareFiles(t *testing.T) {
	t.Parallel()
	if _, err := shareFiles(minFiles - 1); err == nil {
		t.Error("a process that may open almost nothing starts")
	}
	if f, err := shareFiles(0); err != nil || f.clients != nil || f.segments != 0 {
		t.Errorf("without a limit: %+v, %v", f, err)
	}
	for _, limit := range []int64{minFiles, 1024, 4096, 1 << 20} {
		f, err := shareFiles(limit)
		if err != nil {
			t.Fatal(err)
		}
		clients := int64(0)
		for clients < limit && f.clients.Take() {
			clients++
		}
		if left := limit - clients - int64(f.segments+min(f.segments, maxIndexes)); clients < limit/8 || f.segments < min(int(limit/8), 16384) || left < spareFiles {
			t.Errorf("of %d files clients get %d, segments %d, the rest %d", limit, clients, f.segments, left)
		}
	}
}
