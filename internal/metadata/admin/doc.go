// Package admin implements the metadata and administration operations of package core. It holds no
// state: it combines the topic catalogue, the log store, consumer groups and ownership.
package admin
