// Package consuming implements native consumer groups behind the interfaces of package core. It opens no
// connections, stores no records and does not decide leadership. docs/internals/groups.md has its rules.
//
// Service assembles the parts. Coordinator finds the session of each request, and decides whether peers
// take part in it. Streamer serves streams with a group, as consumers that prefetch.
//
// A request passes through these packages, from the top:
//
//	proxy       polls and acks that span brokers
//	leader      polls, commits, nacks and holds of the partitions that this broker leads
//	members     groups, sessions, assignments and their gossip; it has the lock of each group
//	deliveries  the state machine of cursors and open responses; start reading here
//
// The other packages know nothing of sessions or of that lock.
//
//	groupadmin   describe, seek, delete and lag
//	blocked      members' reports of failing records, and skips
//	redelivery   due retries; it writes dead letters with package deadletter
//	groupstate   settings, accounting and expiry
//	offsets      storage of committed offsets, retries and holds
//	keyorder     the waits of partitions after a growth
//	assign       assignment of partitions to members
//	read         reads without a group
//	fetch        reads records into responses, with bounded memory
//	clusterview  topics, leaders and calls to peers
package consuming
