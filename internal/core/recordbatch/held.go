package recordbatch

import "unsafe"

// DecodedSize estimates the memory that Decode needs for batch, whose header is h, without
// decompressing it. Record headers are not included.
func DecodedSize(h Header, batch []byte) int {
	size := int(h.Records) * int(unsafe.Sizeof(Record{}))
	if !h.Compressed() {
		return size
	}
	return size + contentSize(h.Attributes&codecMask, batch[HeaderSize:])
}

// Held is about how many bytes of buffers d keeps between calls, for those who keep decoders: one large batch shall not
// hold memory for good.
func (d *Decoder) Held() int {
	return cap(d.raw) + cap(d.records)*int(unsafe.Sizeof(Record{})) + cap(d.headers)*int(unsafe.Sizeof(RecordHeader{}))
}
