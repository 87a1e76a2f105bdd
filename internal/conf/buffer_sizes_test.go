package conf

import "testing"

func TestBuffersFollowTheMemory(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, test := range map[string]struct {
		limit, machine int64
		want           [3]int64 // in MiB: the budgets for writes and reads, and the window
	}{
		"pod of 512 MiB":             {512 * mib, 256 * gib, [3]int64{64, 64, 16}},
		"pod of 2 GiB":               {2 * gib, 256 * gib, [3]int64{64, 64, 16}},
		"pod of 4 GiB":               {4 * gib, 256 * gib, [3]int64{128, 128, 32}},
		"pod of 64 GiB":              {64 * gib, 256 * gib, [3]int64{512, 512, 64}},
		"limit above the machine":    {64 * gib, 4 * gib, [3]int64{128, 128, 32}},
		"small machine":              {0, 1 * gib, [3]int64{64, 64, 16}},
		"machine of 64 GiB":          {0, 64 * gib, [3]int64{128, 128, 32}},
		"machine of an unknown size": {0, 0, [3]int64{64, 64, 16}},
	} {
		sys := host("box", test.limit)
		sys.machineMemory = func() int64 { return test.machine }
		s, err := load(nil, nil, sys)
		if err != nil {
			t.Fatal(err)
		}
		if got := [3]int64{s.MemoryBudget / mib, s.ReadMemoryBudget / mib, s.ReplicationWindow / mib}; got != test.want {
			t.Errorf("%s: got %v MiB, want %v", name, got, test.want)
		}
	}
}
