package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// decimal matches an unsigned number without an exponent. The digit limits bound the work of parsing.
const decimal = `(\d{1,30}(?:\.\d{0,30})?|\.\d{1,30})`

var sizePattern = regexp.MustCompile(`^` + decimal + `[\s\p{Zs}]*([a-z]*)$`)

var sizeUnits = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"k": 1 << 10, "ki": 1 << 10, "kib": 1 << 10, "kb": 1e3,
	"m": 1 << 20, "mi": 1 << 20, "mib": 1 << 20, "mb": 1e6,
	"g": 1 << 30, "gi": 1 << 30, "gib": 1 << 30, "gb": 1e9,
	"t": 1 << 40, "ti": 1 << 40, "tib": 1 << 40, "tb": 1e12,
}

// ParseSize parses a non-negative number of bytes such as 4096, 64KiB, 1Gi, 1.5g or 10MB. Units are
// case-insensitive. KB, MB, GB and TB are powers of 1000; all others are powers of 1024. The result
// is rounded down to whole bytes.
func ParseSize(s string) (int64, error) {
	m := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(s)))
	if m == nil || sizeUnits[m[2]] == 0 {
		return 0, fmt.Errorf("invalid size %.100q: use a value such as 4096, 64KiB, 1.5Gi or 10MB", s)
	}
	n := scale(m[1], sizeUnits[m[2]])
	if !n.IsInt64() {
		return 0, fmt.Errorf("invalid size %.100q: out of range", s)
	}
	return n.Int64(), nil
}

// scale returns number * unit, rounded down. The number matches decimal, or is empty for zero.
// Floating point would turn 4.1MB into 4099999 bytes.
func scale(number string, unit int64) *big.Int {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return new(big.Int)
	}
	n := new(big.Int).Mul(r.Num(), big.NewInt(unit))
	return n.Quo(n, r.Denom())
}

// FormatSize formats n exactly, in the largest binary unit that divides it.
func FormatSize(n int64) string {
	for _, name := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if unit := sizeUnits[strings.ToLower(name)]; n != 0 && n%unit == 0 {
			return strconv.FormatInt(n/unit, 10) + name
		}
	}
	return strconv.FormatInt(n, 10)
}
