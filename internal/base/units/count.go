package units

import "fmt"

// Count formats n with a noun whose plural ends in "s", as in "1 partition" and "2 partitions".
func Count[N ~int | ~int32 | ~int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Thousands groups the digits of an integer of any type with commas.
func Thousands(n any) string {
	s := fmt.Sprintf("%d", n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// CountThousands is like Count, and groups the digits: "2,000 jobs".
func CountThousands(n any, noun string) string {
	count := Thousands(n)
	if count != "1" {
		noun += "s"
	}
	return count + " " + noun
}
