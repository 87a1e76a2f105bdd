package dedup

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/skeinmq/skein/internal/core"
)

// digest is the front of a SHA-256: enough that two keys or two requests never share one.
type Digest [16]byte

// digestKey is the digest of an idempotency key.
func DigestKey(key string) Digest {
	sum := sha256.Sum256([]byte(key))
	return Digest(sum[:16])
}

// DigestRequest hashes the destination and content of r. The result is stored in the log, so the
// computation must not change.
func DigestRequest(r *core.AppendRequest) Digest {
	encoding, content := r.Records.Fingerprint()
	d := &digester{h: sha256.New()}
	d.bytes([]byte(r.Topic))
	d.number(int64(encoding))
	for _, rec := range content {
		d.bytes(rec.Key)
		d.number(rec.Timestamp)
		if r.HasPartition {
			d.number(int64(r.Partition))
		}
		d.number(int64(len(rec.Headers)))
		for _, h := range rec.Headers {
			d.bytes([]byte(h.Key))
			d.bytes(h.Value)
		}
		d.bytes(rec.Value)
	}
	return Digest(d.h.Sum(d.buf[:0]))
}

// digester hashes the parts of a request, each with its length before it, so that no two requests hash alike.
type digester struct {
	h   hash.Hash
	buf [sha256.Size]byte
}

func (d *digester) bytes(b []byte) {
	binary.BigEndian.PutUint64(d.buf[:], uint64(len(b)))
	_, _ = d.h.Write(d.buf[:8])
	_, _ = d.h.Write(b)
}

func (d *digester) number(n int64) {
	binary.BigEndian.PutUint64(d.buf[:], uint64(n))
	_, _ = d.h.Write(d.buf[:8])
}
