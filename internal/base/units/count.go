package units

import "fmt"

// Count formats n with a noun whose plural ends in "s", as in "1 partition" and "2 partitions".
func Count[N ~int | ~int32 | ~int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
