package deadletter

import "github.com/skeinmq/skein/internal/core/recordbatch"

// SetGenuine labels a marker as written by a broker, as every letter is.
func SetGenuine(r *recordbatch.Record) { r.Headers = append(r.Headers, header(headerGenuine, "")) }

// IsGenuine reports whether r is a letter or a marker that a broker wrote.
func IsGenuine(r *recordbatch.Record) bool {
	_, genuine := r.Hidden(headerGenuine)
	return genuine
}
