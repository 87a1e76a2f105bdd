package vfs

import "testing"

func TestSyncfsReportsErrors(t *testing.T) {
	for release, want := range map[string]bool{
		"4.18.0-553.el8_10.x86_64": false, "5.7.19": false, "5.8.0": true, "5.15.0-generic": true, "6.1-rc1": true, "": false,
	} {
		if got := syncfsReportsErrors(release); got != want {
			t.Errorf("kernel %q: got %v, want %v", release, got, want)
		}
	}
}
