// Package memory provides byte budgets and pooled, reference-counted buffers. Transports and
// services share them, so a request body moves from one to the other without a copy.
package memory
