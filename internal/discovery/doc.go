// Package discovery knows which brokers there are: their number N with its epoch (R4), their hosts by ordinal, and the
// answer to clients that ask for them (docs/internals/wire.md, section 2). It reads settings and does not talk to brokers.
//
// The list is fixed at the start (Static), or a Source tells of its changes while the broker runs (Members).
package discovery
