package recordbatch

// A stored NativeZstd batch may have been produced with gzip. It then has the unused bit of its zstd frame
// header set, which decoders must ignore, and Export restores gzip, which every Kafka client decodes.
// No new batch gets the mark.
const (
	posFrameDescriptor = HeaderSize + 4
	frameWasGzip       = 1 << 4
)

func wasGzip(h Header, batch []byte) bool {
	return h.Codec() == NativeZstd && len(batch) > posFrameDescriptor && batch[posFrameDescriptor]&frameWasGzip != 0
}
