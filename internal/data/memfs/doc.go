// Package memfs is an in-memory file system and key-value store for tests, with seeded faults. Crash
// simulates a power loss: unsynced sectors, directory entries and updates survive at random, so a write
// may be torn. Kill simulates SIGKILL, which loses nothing. CrashAt crashes at the n-th modifying step,
// Fail can reject any step, and a capacity causes ENOSPC. A failed Sync behaves as on Linux (F21): the
// bytes stay visible and count as clean, but never become durable unless they are written again.
package memfs
