// Package members keeps the consumers of native groups, and spreads them to all brokers.
//
//	Table      the groups and sessions on this broker, and their expiry; it does no I/O
//	Registrar  joins and leaves, and their gossip
//	Binder     binds a group's subscription to its topic, and stores the initial offsets
//	Notifier   marks a subscription's partitions as ready when they have new records
//
// A [Group] has a [Subscription] for each topic, with the assignment and the cursors. It has a [Session]
// for each registration, with the open responses. Cursors and responses belong to package deliveries.
//
// A consumer with an id is a member on all brokers, so they compute the same assignment. A consumer that
// is bound to a connection is a member only where it registered.
//
// # Locks
//
// A Group is a mutex. It guards its members, subscriptions and sessions, and so every call into package
// deliveries. The packages above use it for their part of a session too.
//
// The order is Subscription.binding, the lock of groupstate.Settings, Table.mu, the group's lock, and then
// the in-memory locks of package offsets. From Table.mu on, no lock is held during I/O or while an
// assignment is computed.
package members
