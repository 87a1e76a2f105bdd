package dedup

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"github.com/skeinmq/skein/internal/core"
)

// Digest is a truncated SHA-256, long enough to rule out collisions.
type Digest [16]byte

// DigestKey hashes an idempotency key.
func DigestKey(key string) Digest {
	sum := sha256.Sum256([]byte(key))
	return Digest(sum[:16])
}

// DigestSharedKey hashes a shared key. No ordinary key begins with a zero byte; see ScopeKey.
func DigestSharedKey(key string) Digest { return DigestKey("\x00" + key) }

// ForPartitions returns the digest under which a key is stored when its topic has grown to the given
// partition count.
func (d Digest) ForPartitions(n int) Digest {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32(d[:], uint32(n)))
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
	if r.ExpectedOffset != nil {
		d.number(int64(*r.ExpectedOffset))
	}
	return Digest(d.h.Sum(d.buf[:0]))
}

// digester length-prefixes each field, so that different requests never hash the same input.
type digester struct {
	h   hash.Hash
	buf [sha256.Size]byte
}

func (d *digester) bytes(b []byte) {
	d.number(int64(len(b)))
	_, _ = d.h.Write(b)
}

func (d *digester) number(n int64) {
	binary.BigEndian.PutUint64(d.buf[:], uint64(n))
	_, _ = d.h.Write(d.buf[:8])
}
