package main

import "testing"

func TestVersionFallsBackToModuleVersion(t *testing.T) {
	for _, c := range [][3]string{{"dev", "v1.2.3", "v1.2.3"}, {"v2.0.0", "v1.2.3", "v2.0.0"}, {"dev", "(devel)", "dev"}, {"dev", "", "dev"}} {
		if got := version(c[0], c[1]); got != c[2] {
			t.Errorf("version(%q, %q) = %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
