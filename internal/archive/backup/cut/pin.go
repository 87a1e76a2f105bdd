package cut

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
)

const (
	// PinLifetime is how long a pin holds without being renewed. The driver measures it from when it
	// sees the pin change, so the clock of the pin's writer does not matter.
	PinLifetime = 15 * time.Minute

	pinRenewal     = time.Minute
	releaseTimeout = 5 * time.Second
)

func pinsPrefix(cluster string) string { return "pins/" + cluster + "/" }

// Pin keeps a cut from expiring (A14) until release is called or ctx ends. It needs permission to
// write to the store. A cut whose deletion has already begun is not saved, so load it afterwards.
func Pin(ctx context.Context, store objectstore.Store, info Info) (release func(), _ error) {
	key := fmt.Sprintf("%s%d-%s", pinsPrefix(info.Cluster), info.Time.UnixMilli(), rand.Text())
	put := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, pinRenewal)
		defer cancel()
		return store.Put(ctx, key, []byte(rand.Text()))
	}
	if err := put(ctx); err != nil {
		return nil, err
	}
	renewing, stop := context.WithCancel(ctx)
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for wait.Sleep(renewing, pinRenewal) {
			_ = put(renewing) // the pin outlasts many failures
		}
	})
	return func() {
		stop()
		renewals.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		_ = store.Delete(ctx, key) // or else the driver does
	}, nil
}

// StoredPin is a pin as a listing shows it. Its Modified time changes with each renewal.
type StoredPin struct {
	objectstore.Object
	Cut time.Time
}

// ListPins returns the pins on the cuts of a cluster.
func ListPins(ctx context.Context, store objectstore.Store, cluster string) (pins []StoredPin, _ error) {
	objects, err := store.List(ctx, pinsPrefix(cluster))
	for _, o := range objects {
		var ms int64
		if _, err := fmt.Sscanf(strings.TrimPrefix(o.Key, pinsPrefix(cluster)), "%d-", &ms); err == nil {
			pins = append(pins, StoredPin{o, time.UnixMilli(ms).UTC()})
		}
	}
	return pins, err
}
