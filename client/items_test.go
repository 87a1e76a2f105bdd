package client

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// appendItem is the inverse of parseItem.
func appendItem(b []byte, it *item) []byte {
	b = append(b, byte(len(it.topic)))
	b = append(b, it.topic...)
	b = binary.BigEndian.AppendUint32(b, uint32(it.partition))
	b = binary.BigEndian.AppendUint32(b, it.generation)
	b = binary.BigEndian.AppendUint64(b, uint64(it.first))
	b = binary.BigEndian.AppendUint64(b, uint64(it.next))
	b = binary.BigEndian.AppendUint16(b, uint16(it.deliveries))
	b = binary.BigEndian.AppendUint16(b, uint16(len(it.excluded)/8))
	b = append(b, it.excluded...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(it.batches)))
	return append(b, it.batches...)
}

// itemValues reads an answer: "topic/partition@offset=value", with what is special of an item before its records.
func itemValues(b []byte) (list []string, err error) {
	for len(b) > 0 {
		it, rest, err := parseItem(b)
		if err != nil {
			return nil, err
		}
		list = append(list, fmt.Sprint("g", it.generation, " x", it.deliveries))
		for c := it.batches; len(c) > 0; {
			records, size, err := decodeBatch(c)
			if err != nil {
				return nil, err
			}
			for _, r := range it.filter(records) {
				list = append(list, fmt.Sprintf("%s/%d@%d=%s", it.topic, it.partition, r.Offset, r.Value))
			}
			c = c[size:]
		}
		b = rest
	}
	return list, nil
}

// The bytes that brokers write: testdata/items.hex is that of internal/transport/codec.
func TestItemsOfBrokersAreRead(t *testing.T) {
	text, err := os.ReadFile("testdata/items.hex")
	if err != nil {
		t.Fatal(err)
	}
	var golden []byte
	for line := range strings.Lines(string(text)) {
		pairs := regexp.MustCompile(`\b[0-9a-f]{2}\b`).FindAllString(strings.SplitN(line[8:], "|", 2)[0], -1)
		row, err := hex.DecodeString(strings.Join(pairs, ""))
		if err != nil {
			t.Fatal(err)
		}
		golden = append(golden, row...)
	}
	got, err := itemValues(golden)
	if want := []string{
		"g7 x1", "orders/4@11=b", "orders/4@12=c", "g8 x1", "orders/4@13=d", "g8 x1", "orders/4@20=e",
		"g8 x1", "orders/4@21=f", "orders/4@23=g", "g1 x3", "b/0@5=h",
	}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the answer reads %q, %v, want %q", got, err, want)
	}
	for n := range golden {
		if _, err := itemValues(golden[:n]); err == nil && n > 0 {
			if again, _ := itemValues(golden[:n]); len(again) >= len(got) {
				t.Errorf("%d bytes of %d read like all", n, len(golden))
			}
		}
	}
}

// A broker may send batches unverified, so the client must notice a change of any bit in them.
func TestEveryBitOfAnItemIsVerified(t *testing.T) {
	p := &groupPart{records: slices.Repeat([][]byte{[]byte("value")}, 20)}
	for _, chunks := range [][]byte{p.batch(5, 17), slices.Concat(p.batch(5, 7), p.batch(7, 10), p.batch(10, 17))} {
		it := item{topic: []byte("t"), deliveries: 1, generation: 1, first: 5, next: 17, batches: chunks}
		verify := func() error { return verifyItems(appendItem(nil, &it)) }
		if err := verify(); err != nil {
			t.Fatal(err)
		}
		for bit := range 8 * len(chunks) {
			chunks[bit/8] ^= 1 << (bit % 8)
			if verify() == nil {
				t.Errorf("bit %d of byte %d of %d is not verified", bit%8, bit/8, len(chunks))
			}
			chunks[bit/8] ^= 1 << (bit % 8)
		}
	}
}

// FuzzItems: no panic and no memory from an unchecked length; what is read gives the same bytes when written again.
func FuzzItems(f *testing.F) {
	one := sealed(someRecords(), false)
	f.Add(appendItem(nil, &item{topic: []byte("t"), partition: 1, generation: 2, next: 4, deliveries: 1, batches: one}))
	f.Add(appendItem(nil, &item{topic: []byte("t"), first: 1, next: 4, deliveries: 3, excluded: make([]byte, 16), batches: one}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var again []byte
		for rest := b; len(rest) > 0; {
			it, next, err := parseItem(rest)
			if err != nil {
				return
			}
			again, rest = appendItem(again, &it), next
			for c := it.batches; len(c) > 0; {
				records, size, err := decodeBatch(c)
				if err != nil {
					break
				}
				for _, r := range it.filter(records) {
					if r.Offset < it.first || r.Offset >= it.next || it.excludes(r.Offset) {
						t.Fatalf("offset %d is no part of the item", r.Offset)
					}
				}
				c = c[size:]
			}
		}
		if !bytes.Equal(again, b) {
			t.Fatal("written again it has other bytes")
		}
	})
}
