// Package standby tests links that copy queues and schedules, between two clusters in virtual time.
package standby
