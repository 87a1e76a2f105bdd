// Package localdb is the small database of a broker: what it has promised and decided, notes of its logs, and views of
// internal logs that can be built again. It is a thin layer over badger, an embedded store of sorted keys.
//
// What it guarantees:
//   - An Update is stored whole or not at all, however the process ends. With sync it is durable when it returns, and so
//     is every update before it.
//   - One process at a time has the folder open, a folder of a newer schema or of another ordinal is refused before
//     anything in it changes, and a table or a log that does not hold what was written to it makes Open fail (ErrDamaged):
//     a broker that has forgotten a promise must not go on (O5).
//   - The disk id stays with the folder, the start number grows by one at each Open, durably (P5, O15).
//   - After an error of a write or sync nothing more is written in this process (P5). Failed tells, so that it can end.
//
// Keys begin with a prefix that tells their owner: "m/" this package, "n/" notes of package data, "p/" views of positions,
// "a/" group activity, "g/" generations and promises, "t/" the view of topics, "w/" readings of wall clocks.
// The folder holds LOCK, SCHEMA, ballast, and badger's files in kv.
//
// # Damage
//
// Open returns ErrDamaged if a table is corrupt, or if any transaction that was synced is missing.
// integrity.go describes the check. Losing only the newest unsynced transactions is not damage: a
// power loss does the same, and callers recover from it.
//
// # Full disks
//
// Badger maps its files into memory, and a page that a full disk cannot back ends the process with SIGBUS. So its write-
// ahead logs, the one in use and the next, have their space on disk before a byte is written to them, as have the manifest
// and the file of discard statistics; the value log stays empty, as values are kept with their keys. Before badger goes on
// to the next log, which also writes a table of up to 2 MiB, and before a compaction, which only DB.compact starts, the
// disk must have that space. On a full disk an update borrows it from a ballast of 4 MiB, and is refused with
// topology.ErrDiskFull only when the tables have used that up. Of the ballast so
// much is given up as it takes to open or close on a full disk; that is enough for one full log and some that are not. A
// process killed while several full logs waited to become tables (that takes milliseconds each) needs more, from the owner
// of the disk (Config.EnsureSpace); without it Open fails with topology.ErrDiskFull, and nothing is lost.
//
// Badger offers no way to preallocate a table. On a nearly full disk, DB.checkSteady therefore watches the free space
// first, and fails while another process is taking it. One that starts to do so within the few milliseconds in which
// the table is written can still end this process. Nothing is lost then: the log holds all of it.
//
// # Cost
//
// Open reads every table and every key. An update reads the previous value of each key it changes,
// and a sync costs two disk flushes: the log and the witness. An idle database runs no compactor. An
// empty one takes 7 MiB on disk, 4 of them for the ballast. See bench_test.go for timings.
package localdb
