package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
)

const checksPrefix = "checks/"

// ErrCannotDelete means that a store has passed every step of Check but the deletion. Archiving and
// backups work, but nothing expires.
var ErrCannotDelete = errors.New("only deletions fail")

// Check verifies that a store can be used for archiving: it writes, lists, reads and deletes the
// object checks/NAME. An error begins with the operation that failed. Concurrent checks need
// different names.
func Check(ctx context.Context, store Store, name string) error {
	key, content := checksPrefix+name, rand.Text()
	if err := store.Put(ctx, key, []byte(content)); err != nil {
		return err
	}
	listed, err := store.List(ctx, key)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(listed, func(o Object) bool { return o.Key == key }) {
		return fmt.Errorf("list %s: the store does not list an object right after writing it; Skein needs strongly consistent listings", key)
	}
	read, err := store.Get(ctx, key, 1, 8)
	if err != nil {
		return err
	}
	if string(read) != content[1:9] {
		return fmt.Errorf("get %s: a range differs from what was written", key)
	}
	if err := store.Delete(ctx, key); err != nil {
		return fmt.Errorf("%w; %w", err, ErrCannotDelete)
	}
	return nil
}
