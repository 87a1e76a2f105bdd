package recordbatch

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// markedBatch has one record with a value of 1,000 zero bytes. It was produced with gzip, and stored as zstd.
const markedBatch = "00000000000000000000004d0000000002856c145a00040000000000000000000000000000000000000007000000000000000900000000000000000001" +
	"28b52ffd5000f1028d000048de0f000e0001d00f00015409022de509"

func TestStoredBatchWithTheGzipMarkIsExportedAsGzip(t *testing.T) {
	stored, _ := hex.DecodeString(markedBatch)
	value := make([]byte, 1000)
	var d Decoder
	if records, err := d.Decode(stored); err != nil || len(records) != 1 || !bytes.Equal(records[0].Value, value) {
		t.Fatalf("decoded %d records, %v", len(records), err)
	}
	h, err := Check(stored)
	if err != nil {
		t.Fatal(err)
	}
	estimate := ExportSize(h, stored)
	exported, err := Export(make([]byte, 0, estimate), h, stored)
	if err != nil || cap(exported) != estimate {
		t.Fatalf("exported into %d bytes, estimated %d: %v", cap(exported), estimate, err)
	}
	wantRecords(t, exported, Gzip, encodedValue(value))
}
