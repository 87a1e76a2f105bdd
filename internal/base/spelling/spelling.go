// Package spelling finds the name that a user probably meant.
package spelling

import "slices"

// Nearest returns the first of the candidates that are the fewest edits away from name, and the
// number of edits. There must be at least one candidate.
func Nearest(name string, candidates []string) (string, int) {
	nearest := slices.MinFunc(candidates, func(a, b string) int { return Distance(name, a) - Distance(name, b) })
	return nearest, Distance(name, nearest)
}

// Distance is the Levenshtein distance in bytes.
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0]++
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
