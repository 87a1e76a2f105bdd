package lag

import (
	"fmt"
	"hash/crc32"
	"testing"
)

// FuzzRestore: a snapshot with a good sum and any content is taken or refused, and what is taken can be judged and written again.
func FuzzRestore(f *testing.F) {
	f.Add([]byte(`{"cluster":"c","readings":[{"Partition":3,"Next":4}],"topics":{"t":"00112233445566778899aabbccddeeff"},` +
		`"groups":[{"group":"g","seen":5,"topics":{"t":[{"c":1,"w":[{"offset":1,"committed":2,"order":3,"lag":4,"seen":5}]}]}}]}`))
	f.Add([]byte(`{"cluster":"c","groups":[{"group":"","topics":{"":[{},{"w":[{"order":-1},{"order":9223372036854775807}]}]}}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		s, err := NewState(Config{Cluster: "c", MaxPartitions: 100})
		if err != nil {
			t.Fatal(err)
		}
		if s.Restore(append(fmt.Appendf(nil, "%s%08x\n", snapshotHead, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))), body...)) != nil {
			return
		}
		s.All()
		again, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Restore(again); err != nil {
			t.Errorf("its own snapshot is refused: %v", err)
		}
	})
}
