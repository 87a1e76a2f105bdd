// Package monitor runs the lag monitor as a program of its own, beside the clusters that it watches: it reads the settings file, connects
// sources, windows, API, metrics and notifiers, and keeps what must not be lost.
//
// All mistakes of a file are found together, each with its line, before anything connects. A cluster that cannot be reached is a state that the
// API and the metrics show; the others go on.
package monitor
