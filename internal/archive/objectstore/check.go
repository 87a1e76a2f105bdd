package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
)

// Check verifies that a store can be used for archiving: it writes, lists, reads and deletes the
// object checks/NAME. Concurrent checks need different names.
func Check(ctx context.Context, store Store, name string) error {
	key, content := "checks/"+name, rand.Text()
	if err := store.Put(ctx, key, []byte(content)); err != nil {
		return err
	}
	listed, err := store.List(ctx, key)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(listed, func(o Object) bool { return o.Key == key }) {
		return errors.New("the store does not list an object right after writing it; Skein needs strongly consistent listings")
	}
	read, err := store.Get(ctx, key, 1, 8)
	if err != nil {
		return err
	}
	if string(read) != content[1:9] {
		return fmt.Errorf("a range of %s differs from what was written", key)
	}
	return store.Delete(ctx, key)
}
