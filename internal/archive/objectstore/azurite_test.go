//go:build cluster

package objectstore_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
)

func TestAzurite(t *testing.T) {
	server := storetest.StartAzurite(t)
	withSAS := func(prefix string, permissions sas.ContainerPermissions, validFor time.Duration) objectstore.Config {
		signed, err := server.Container.GetSASURL(permissions, time.Now().Add(validFor), nil)
		must(t, err)
		cfg := server.Config(prefix)
		cfg.SecretKey, cfg.SessionToken = "", signed[strings.Index(signed, "?"):]
		return cfg
	}
	all := sas.ContainerPermissions{Read: true, Write: true, Delete: true, List: true}

	t.Run("Key", func(t *testing.T) {
		testContract(t, func(t *testing.T) objectstore.Store { return open(t, server.Config(t.Name())) })
	})
	t.Run("SAS", func(t *testing.T) {
		testContract(t, func(t *testing.T) objectstore.Store { return open(t, withSAS(t.Name(), all, time.Hour)) })
	})
	t.Run("ListingOfSeveralPages", func(t *testing.T) { testSeveralPages(t, open(t, server.Config(t.Name()))) })

	t.Run("WrongSettings", func(t *testing.T) {
		wrongKey, missing := server.Config("wrong"), server.Config("wrong")
		wrongKey.SecretKey, missing.URL = "aHVudGVyMg==", "azblob://account/missing"
		for cfg, want := range map[objectstore.Config]string{
			wrongKey:                          "check the",
			missing:                           "create the container",
			withSAS("wrong", all, -time.Hour): "check the",
			withSAS("wrong", sas.ContainerPermissions{Delete: true}, time.Hour): "needs the permissions rwdl",
		} {
			_, getErr := open(t, cfg).Get(t.Context(), "a", 0, 1)
			_, listErr := open(t, cfg).List(t.Context(), "")
			for _, err := range []error{getErr, listErr, open(t, cfg).Put(t.Context(), "a", nil)} {
				if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "sig=") || errors.Is(err, objectstore.ErrNotFound) {
					t.Errorf("error %v, want %q", err, want)
				}
			}
		}
	})
}
