package groupstate

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

func TestImportHasTheCapacityOfAllPrincipals(t *testing.T) {
	ledger := New(Config{Calls: call.NewSet(0, nil), MaxOffsets: 100, Now: time.Now}).Ledger
	for pool, add := range map[*fair.Pool]func(group string) error{
		ledger.Offsets: func(group string) error { return ledger.ImportTopic(group, new(offsets.Topic), 1) },
		ledger.Retries: func(group string) error { return ledger.ImportRetries(group, ledger.Retries.Limit()/20) },
	} {
		imported := 0 // each takes a twentieth of the limit
		for imported < 100 && add(fmt.Sprint("g", imported)) == nil {
			imported++
		}
		if imported != 25 {
			t.Errorf("a pool of %d took %d groups, want 25", pool.Limit(), imported)
		}
	}
}
