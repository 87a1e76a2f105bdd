package node

import (
	"fmt"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// files divides the process's file descriptor limit. Without it, client connections could take the
// last descriptor, and the broker would stop because it cannot write its database.
type files struct {
	segments int              // open segments; 0 means the store's default
	clients  *httpd.ConnLimit // shared by the client listeners; nil means no shared limit
	metrics  *httpd.ConnLimit // separate, so that clients cannot lock out monitoring
}

const (
	minFiles       = 256 // a broker does not start with a lower limit
	maxSegments    = 16384
	maxIndexes     = 512 // an index file is open only while it is read or saved
	spareFiles     = 128 // minimum for the database, journal, listeners, peers and busy segments
	metricsReaders = 32
)

// connections returns the most connections that one client port can have.
func (f files) connections(configured int) int64 { return f.clients.Limit(int64(configured)) }

// shareFiles divides limit, where 0 means unlimited.
func shareFiles(limit int64) (files, error) {
	if limit == 0 {
		return files{}, nil
	}
	if limit < minFiles {
		return files{}, fmt.Errorf("this process may open %d files; a broker needs at least %d, plus one per client connection: raise the limit (ulimit -n, LimitNOFILE of systemd)",
			limit, minFiles)
	}
	segments := min(limit/8, maxSegments)
	spare := max(spareFiles, limit/8)
	return files{
		segments: int(segments), clients: httpd.NewConnLimit(limit - segments - min(segments, maxIndexes) - spare), metrics: httpd.NewConnLimit(metricsReaders),
	}, nil
}
