package client

import "testing"

// docs/internals/wire.md 6.1: computed by the published clients' own code.
func TestTokenOfKnownKeys(t *testing.T) {
	for key, want := range map[string]int64{
		"abcd":            -5153323217664422577,
		"a":               -8839064797231613815,
		"hello":           -3758069500696749310,
		"Hashing a value": 3002999691413861203,
		"héllo":           4427587122518744475,
		"ñ":               -256994781620546563,
		"日本語":             2587241856907040145,
		"0123456789abcdé": -3637682860548693757,
	} {
		if got := tokenOf([]byte(key)); got != want {
			t.Errorf("token of %q = %d, want %d", key, got, want)
		}
	}
}

// docs/internals/wire.md 6.3.
func TestPartitionOfKnownKeys(t *testing.T) {
	for key, want := range map[string][3]int32{
		"123":     {0, 0, 1},
		"567":     {1, 3, 6},
		"234":     {2, 5, 11},
		"hello":   {0, 1, 3},
		"k1":      {0, 0, 0},
		"x":       {2, 5, 11},
		"my-key":  {2, 4, 9},
		"user-42": {2, 4, 9},
		"héllo":   {2, 4, 8},
	} {
		if got := [3]int32{partitionOf([]byte(key), 3), partitionOf([]byte(key), 6), partitionOf([]byte(key), 12)}; got != want {
			t.Errorf("partitions of %q of 3, 6 and 12: %v, want %v", key, got, want)
		}
		if got := partitionOf([]byte(key), 1); got != 0 {
			t.Errorf("partition of %q of one: %d", key, got)
		}
	}
}
