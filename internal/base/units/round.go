package units

import (
	"fmt"
	"strconv"
)

// RoundSize formats a size in binary units, rounded to at most four digits.
func RoundSize(n int64) string {
	if n < 1<<10 {
		return strconv.FormatInt(n, 10) + " B"
	}
	v := float64(n)
	for _, unit := range []string{"KiB", "MiB", "GiB"} {
		v /= 1 << 10
		if v < 100 {
			return fmt.Sprintf("%.1f %s", v, unit)
		} else if v < 1000 {
			return fmt.Sprintf("%.0f %s", v, unit)
		}
	}
	return fmt.Sprintf("%.1f TiB", v/(1<<10))
}
