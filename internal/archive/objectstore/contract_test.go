package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"golang.org/x/sync/errgroup"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, cfg objectstore.Config) objectstore.Store {
	t.Helper()
	store, err := objectstore.Open(cfg)
	must(t, err)
	return store
}

func openDirectory(t *testing.T, dir string) objectstore.Store {
	return open(t, objectstore.Config{URL: "file://" + filepath.ToSlash(dir)})
}

func keys(t *testing.T, store objectstore.Store, prefix string) (keys []string) {
	t.Helper()
	objects, err := store.List(t.Context(), prefix)
	must(t, err)
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}

func TestMemoryContract(t *testing.T) {
	testContract(t, func(*testing.T) objectstore.Store { return storetest.NewMemory() })
}

func TestDirectoryContract(t *testing.T) {
	testContract(t, func(t *testing.T) objectstore.Store { return openDirectory(t, t.TempDir()) })
}

// testContract checks what the Store interface promises, each case on a new store.
func testContract(t *testing.T, newStore func(*testing.T) objectstore.Store) {
	for name, test := range map[string]func(*testing.T, objectstore.Store){
		"Ranges": testRanges, "Sizes": testSizes, "Listing": testListing, "Delete": testDelete,
		"InvalidKeys": testInvalidKeys, "Canceled": testCanceled, "Concurrent": testConcurrent,
		"Check": func(t *testing.T, store objectstore.Store) {
			must(t, objectstore.Check(t.Context(), store, "0"))
			if left := keys(t, store, ""); left != nil {
				t.Errorf("the check left %q", left)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newStore(t))
		})
	}
}

func testRanges(t *testing.T, store objectstore.Store) {
	must(t, store.Put(t.Context(), "a/b", []byte("0123456789")))
	for want, r := range map[string][2]int64{
		"0123456789": {0, objectstore.ToEnd}, "0": {0, 1}, "345": {3, 3}, "789": {7, 3}, "89": {8, objectstore.ToEnd}, "": {4, 0},
	} {
		if got, err := store.Get(t.Context(), "a/b", r[0], r[1]); err != nil || string(got) != want {
			t.Errorf("range %v: %q, %v, want %q", r, got, err, want)
		}
	}
	for _, r := range [][2]int64{{0, 11}, {8, 3}, {10, 1}, {11, objectstore.ToEnd}, {11, 0}, {-1, 1}} {
		if got, err := store.Get(t.Context(), "a/b", r[0], r[1]); err == nil || r[0] >= 0 && !errors.Is(err, objectstore.ErrShort) {
			t.Errorf("range %v: %q, %v", r, got, err)
		}
	}
	for _, key := range []string{"a/c", "b/c/d"} {
		if _, err := store.Get(t.Context(), key, 0, 1); !errors.Is(err, objectstore.ErrNotFound) {
			t.Errorf("missing %s: %v", key, err)
		}
	}
}

func testSizes(t *testing.T, store objectstore.Store) {
	large := make([]byte, 5<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	for _, data := range [][]byte{nil, []byte("abc"), large} {
		want := bytes.Clone(data)
		must(t, store.Put(t.Context(), "object", data))
		clear(data) // the store has not retained it
		if got, err := store.Get(t.Context(), "object", 0, objectstore.ToEnd); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes, %v, want %d", len(got), err, len(want))
		}
	}
}

func testListing(t *testing.T, store objectstore.Store) {
	all := []string{"t/1-x", "t/1/0", "t/1/base/0", "t/10/0", "t/2 +%ä:", "u"}
	for _, key := range slices.Backward(all) {
		must(t, store.Put(t.Context(), key, []byte(key)))
	}
	for prefix, want := range map[string][]string{
		"": all, "t": all[:5], "t/1": all[:4], "t/1/": all[1:3], "t/1/b": all[2:3], "u": all[5:], "t/3/": nil, "v": nil,
	} {
		if got := keys(t, store, prefix); !slices.Equal(got, want) {
			t.Errorf("prefix %q: %q, want %q", prefix, got, want)
		}
	}
	for after, want := range map[string]int{"": 5, "s": 5, "t/1/": 4, "t/1/0": 3, "t/3": 0} {
		page, more, err := store.ListPage(t.Context(), "t/", after)
		if err != nil || more || len(page) != want || want > 0 && page[0].Key != all[5-want] {
			t.Errorf("page after %q: %+v, more %t, %v", after, page, more, err)
		}
	}
	objects, err := store.List(t.Context(), "t/10/")
	if err != nil || objects[0].Size != 6 || time.Since(objects[0].Modified).Abs() > time.Hour {
		t.Errorf("%+v, %v", objects, err)
	}
}

func testDelete(t *testing.T, store objectstore.Store) {
	ctx := t.Context()
	must(t, store.Put(ctx, "a/1", []byte("first")))
	must(t, store.Put(ctx, "b/c/1", []byte("first")))
	must(t, store.Put(ctx, "a/1", []byte("second")))
	must(t, store.Delete(ctx, "a/1"))
	must(t, store.Delete(ctx, "a/1"))
	if got, err := store.Get(ctx, "b/c/1", 0, objectstore.ToEnd); err != nil || string(got) != "first" {
		t.Errorf("the other object: %q, %v", got, err)
	}
	if _, err := store.Get(ctx, "a/1", 0, objectstore.ToEnd); err == nil {
		t.Error("read a deleted object")
	}
	if got := keys(t, store, ""); !slices.Equal(got, []string{"b/c/1"}) {
		t.Errorf("keys %q", got)
	}
}

func testInvalidKeys(t *testing.T, store objectstore.Store) {
	for _, key := range []string{"", ".", "../a", "a/../../b", "/a", "a/", "a//b", ".incomplete/a", `a\b`} {
		_, err := store.Get(t.Context(), key, 0, 1)
		if err == nil || errors.Is(err, objectstore.ErrNotFound) || store.Put(t.Context(), key, nil) == nil || store.Delete(t.Context(), key) == nil {
			t.Errorf("accepted the key %q", key)
		}
	}
}

// A listing that was cut short must not look like a complete one.
func testCanceled(t *testing.T, store objectstore.Store) {
	must(t, store.Put(t.Context(), "a", []byte("a")))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if objects, err := store.List(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("list: %v, %v", objects, err)
	}
	if err := store.Put(ctx, "b", []byte("b")); !errors.Is(err, context.Canceled) {
		t.Errorf("put: %v", err)
	}
}

// Writers replace one object, and fill and empty one directory. Nobody sees a part of an object.
func testConcurrent(t *testing.T, store objectstore.Store) {
	ctx := t.Context()
	var g errgroup.Group
	for writer := range 4 {
		g.Go(func() error {
			own, data := fmt.Sprintf("d/e/%d", writer), bytes.Repeat([]byte{byte(writer)}, 10_000)
			for range 10 {
				if err := errors.Join(store.Put(ctx, "shared", data), store.Put(ctx, own, nil), store.Delete(ctx, own)); err != nil {
					return err
				}
				if got, err := store.Get(ctx, "shared", 0, objectstore.ToEnd); err != nil || len(got) == 0 || bytes.Count(got, got[:1]) != 10_000 {
					return fmt.Errorf("read a mixed or short object of %d bytes: %v", len(got), err)
				}
			}
			return nil
		})
	}
	must(t, g.Wait())
}
