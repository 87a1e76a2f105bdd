// Package clusterretention finds the values in effect of the settings that delete data, which are
// conf.RetentionSettings (rule T11 in docs/internals/design.md).
//
// Each broker stores the values in its data directory, and updates them in rounds. A round begins
// every few seconds, and whenever a peer comes up:
//
//  1. The broker asks the members that are up for their settings and their stored values.
//  2. If every member has responded and sets a value explicitly, the longest of those takes effect.
//     Nothing else shortens a value.
//  3. Otherwise the longest explicit or stored value takes effect. A default counts only in a cluster
//     that has never had a value. A value that only an older release knew stays unknown until step 2,
//     and counts as the longest possible.
//  4. The round confirms the values if every member has responded, or a majority of the replicas with
//     values that an earlier round has confirmed.
//
// The invariants are:
//
//   - A value falls only when all members ask for that, so it does not fall while one is down.
//   - Nothing is deleted by these values without a recent confirmation. A value that a majority has
//     stored is then known, because two majorities share a broker, and an empty disk counts in neither.
//
// A record in the topic log would order the changes, but it would need a feature level, and could not
// say whether a broker that is down wants a longer value. Waiting for all members before each
// deletion would be simpler, but the disks would fill while one is down.
package clusterretention
