// Package history tests clusters whose leaders lack their logs' history, in virtual time. Repair is
// too slow to finish, as it is for hours in a large cluster.
package history
