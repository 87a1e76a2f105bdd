// Package schedules tests schedules through the HTTP API: on clusters in virtual time, and with the build
// tag cluster on broker processes that are killed.
package schedules
