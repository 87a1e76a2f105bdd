package topology

import "testing"

func TestSpaceToFree(t *testing.T) {
	const gib = 1 << 30
	for name, tc := range map[string]struct{ disk, stored, available, copied, want int64 }{
		"plenty":             {disk: 100, stored: 10, available: 80, copied: 20, want: 0},
		"too little":         {disk: 100, stored: 80, available: 13, copied: 20, want: 15},
		"fits, but is short": {disk: 100, stored: 70, available: 25, copied: 20, want: 3},
		"among other files":  {disk: 1000, stored: 40, available: 60, copied: 30, want: 40},
	} {
		if got := SpaceToFree(tc.disk*gib, tc.stored*gib, tc.available*gib, tc.copied*gib); got != tc.want*gib {
			t.Errorf("%s: got %d bytes, want %d GiB", name, got, tc.want)
		}
	}
}
