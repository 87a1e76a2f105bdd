// Package backups tests the cuts that an in-process broker takes.
package backups
