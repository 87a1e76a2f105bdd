//go:build integration && race

package sim

// raceEnabled: one goroutine has no races, and each step costs ten times as much.
const raceEnabled = true
