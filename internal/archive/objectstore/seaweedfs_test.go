//go:build cluster

package objectstore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"golang.org/x/sync/errgroup"
)

func TestSeaweedFS(t *testing.T) {
	server := storetest.StartSeaweedFS(t)
	newStore := func(t *testing.T) objectstore.Store { return open(t, server.Config(t.Name())) }
	testContract(t, newStore)

	t.Run("ListingOfSeveralPages", func(t *testing.T) { testSeveralPages(t, newStore(t)) })

	t.Run("WrongSettings", func(t *testing.T) {
		for want, change := range map[string]func(*objectstore.Config){
			"check archive-access-key": func(c *objectstore.Config) { c.AccessKey = "hunter2" },
			"check archive-secret-key": func(c *objectstore.Config) { c.SecretKey = "hunter2" },
			"create the bucket":        func(c *objectstore.Config) { c.URL = "s3://missing" },
		} {
			cfg := server.Config("wrong")
			change(&cfg)
			_, getErr := open(t, cfg).Get(t.Context(), "a", 0, 1)
			_, listErr := open(t, cfg).List(t.Context(), "")
			for _, err := range []error{getErr, listErr} {
				if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hunter2") || errors.Is(err, objectstore.ErrNotFound) {
					t.Errorf("error %v, want %q", err, want)
				}
			}
		}
	})

	t.Run("Checksums", func(t *testing.T) {
		var logged strings.Builder
		store, err := objectstore.OpenWithLogger(server.Config("checksums"), zerolog.New(&logged))
		must(t, errors.Join(err, objectstore.Check(t.Context(), store, "0")))
		if t.Log(&logged); strings.Contains(logged.String(), "reading back") {
			t.Error("the probe recognizes neither checksum")
		}
	})

	t.Run("WithoutRegion", func(t *testing.T) {
		cfg := server.Config("region")
		cfg.Region = ""
		must(t, objectstore.Check(t.Context(), open(t, cfg), "0"))
	})
}

func testSeveralPages(t *testing.T, store objectstore.Store) {
	var g errgroup.Group
	g.SetLimit(8)
	for i := range 1100 {
		g.Go(func() error { return store.Put(t.Context(), fmt.Sprintf("%d/%d", i%3, i), nil) })
	}
	must(t, g.Wait())
	if n := len(keys(t, store, "")); n != 1100 {
		t.Errorf("%d keys", n)
	}
	all := keys(t, store, "")
	for _, after := range []string{"", "0/", "1/", "1/10", "1/5", "2/", "3/"} {
		var got []string
		for at, more := after, true; more; {
			page, next, err := store.ListPage(t.Context(), "", at)
			must(t, err)
			for _, o := range page {
				got, at = append(got, o.Key), o.Key
			}
			more = next
		}
		if want := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return key <= after }); !slices.Equal(got, want) {
			t.Errorf("%d keys after %q, want %d", len(got), after, len(want))
		}
	}
}
