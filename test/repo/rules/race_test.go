//go:build race

package rules

// raceEnabled: what is built here runs without the race detector anyway.
const raceEnabled = true
