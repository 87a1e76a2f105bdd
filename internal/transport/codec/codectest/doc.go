// Package codectest decodes poll responses for tests. It shares no code with the encoders.
package codectest
