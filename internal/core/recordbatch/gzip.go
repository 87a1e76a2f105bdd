package recordbatch

// Below topology.Level4, a batch that was produced with gzip is stored as NativeZstd, and Export
// restores gzip, which every Kafka client decodes. Released readers reject unknown batch attributes,
// so the origin is kept in the unused bit of the zstd frame header, which decoders must ignore.
const (
	posFrameDescriptor = HeaderSize + 4
	frameWasGzip       = 1 << 4
)

func wasGzip(h Header, batch []byte) bool {
	return h.Codec() == NativeZstd && len(batch) > posFrameDescriptor && batch[posFrameDescriptor]&frameWasGzip != 0
}
