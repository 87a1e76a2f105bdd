// Package polar serves the PolarStreams binary produce protocol. It parses frames, passes them to
// a core.Appender without waiting for earlier ones, and encodes the responses.
package polar
