// Package access enforces ACLs and quotas on the core interfaces and writes the audit log.
//
// The wrappers implement each method explicitly and embed nothing, so a new core method does not
// compile until it has a check. Checks precede lookups, so a denial does not reveal whether a
// resource exists. A proxied request is authorized on both brokers, but counts toward quotas only
// on the one that the client contacted.
package access
