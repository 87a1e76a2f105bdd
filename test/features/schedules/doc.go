// Package schedules tests schedules through the HTTP API: on a broker in this process, and with the build
// tag cluster on broker processes that are killed.
package schedules
