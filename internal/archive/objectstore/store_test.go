package objectstore_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
)

func TestOpenNamesWhatIsWrongWithoutQuotingIt(t *testing.T) {
	const local = "http://127.0.0.1:1" // never contacted
	for cfg, want := range map[objectstore.Config]string{
		{URL: "/var/hunter2"}:          "must be s3://bucket/prefix, azblob://account/container/prefix or file:///directory",
		{URL: "s3://a:hunter2%@b"}:     "must be s3://",
		{URL: "s3://a:hunter2@bucket"}: "must not contain credentials",
		{URL: "s3://bucket?k=hunter2"}: "must not contain credentials",
		{URL: "file://relative/path"}:  "absolute path",
		{URL: "s3:///prefix"}:          "bucket name",
		{URL: "s3://minio:9000/b"}:     "archive-endpoint",
		{URL: "s3://bucket/a/../b"}:    "prefix",

		{URL: "s3://bucket", Endpoint: "minio:9000"}:                 "invalid archive-endpoint",
		{URL: "s3://bucket", Endpoint: "http://a:hunter2@127.0.0.1"}: "invalid archive-endpoint",
		{URL: "s3://bucket", Endpoint: local}:                        "needs SKEIN_ARCHIVE_ACCESS_KEY",
		{URL: "s3://bucket", Endpoint: local, SecretKey: "hunter2"}:  "needs SKEIN_ARCHIVE_ACCESS_KEY",

		{URL: "s3://bucket", Endpoint: local, AccessKey: "a", SecretKey: "s", HostStyle: true}:                    "not an IP address",
		{URL: "s3://bucket", Endpoint: local, AccessKey: "a", SecretKey: "s", CAFile: "ca.crt"}:                   "needs an https",
		{URL: "s3://bucket", Endpoint: "https://127.0.0.1:1", AccessKey: "a", SecretKey: "s", CAFile: "store.go"}: "no PEM certificate",

		{URL: "s3://bucket", Endpoint: local, SecretKey: "hunter2", WorkloadIdentity: true}: "cannot be combined",
	} {
		if _, err := objectstore.Open(cfg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%+v: %v, want %q", cfg, err, want)
		}
	}
}

// A volume that is not mounted must not look like an empty store.
func TestMissingDirectoryIsNotAMissingObject(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "unmounted")
	store, ctx := openDirectory(t, dir), t.Context()
	_, getErr := store.Get(ctx, "a", 0, 1)
	_, listErr := store.List(ctx, "a/")
	for _, err := range []error{getErr, listErr, store.Put(ctx, "a", nil), store.Delete(ctx, "a")} {
		if err == nil || errors.Is(err, objectstore.ErrNotFound) || !strings.Contains(err.Error(), dir+" does not exist") {
			t.Errorf("error %v", err)
		}
	}
}

func TestDirectoryRemovesWhatCrashesAndDeletionsLeave(t *testing.T) {
	dir := t.TempDir()
	abandoned, active := filepath.Join(dir, ".incomplete", "old"), filepath.Join(dir, ".incomplete", "new")
	must(t, os.Mkdir(filepath.Dir(active), 0o700))
	must(t, errors.Join(os.WriteFile(abandoned, nil, 0o600), os.WriteFile(active, nil, 0o600)))
	must(t, os.Chtimes(abandoned, time.Time{}, time.Now().Add(-time.Hour)))
	store := openDirectory(t, dir)
	must(t, store.Put(t.Context(), "a/b/c", nil))
	must(t, store.Delete(t.Context(), "a/b/c"))
	left, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil || len(left) != 1 || left[0] != active || keys(t, store, "") != nil {
		t.Errorf("files %q, %v; keys %q", left, err, keys(t, store, ""))
	}
}

func mockS3(t *testing.T, handler http.HandlerFunc) objectstore.Store {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return open(t, objectstore.Config{URL: "s3://bucket/p", Endpoint: server.URL, Region: "r", AccessKey: "AKIDEXAMPLE", SecretKey: "hunter2"})
}

func TestErrorsOfTheStoreHideTheKeys(t *testing.T) {
	store := mockS3(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, "<Error><Code>InvalidAccessKeyId</Code><Message>AKIDEXAMPLE and hunter2 are unknown.</Message></Error>")
	})
	const want = "put checks/0 in bucket bucket: [access key] and [secret key] are unknown (InvalidAccessKeyId); check archive-access-key; a temporary key also needs archive-session-token"
	if err := objectstore.Check(t.Context(), store, "0"); fmt.Sprint(err) != want {
		t.Errorf("error %v", err)
	}
}

// A proxy's 404 page says nothing about the object.
func TestOnlyTheStoreReportsAbsence(t *testing.T) {
	store := mockS3(t, http.NotFound)
	if _, err := store.Get(t.Context(), "k", 0, 1); err == nil || errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("get: %v", err)
	}
	if err := store.Delete(t.Context(), "k"); err == nil {
		t.Error("delete succeeded")
	}
}

func TestIgnoredRangeIsAnError(t *testing.T) {
	store := mockS3(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		fmt.Fprint(w, "0123")
	})
	if got, err := store.Get(t.Context(), "k", 2, objectstore.ToEnd); err == nil || !strings.Contains(err.Error(), "ignored") {
		t.Errorf("%q, %v", got, err)
	}
}

type staleListings struct{ objectstore.Store }

func (staleListings) List(context.Context, string) ([]objectstore.Object, error) { return nil, nil }

func TestCheckRejectsStaleListings(t *testing.T) {
	if err := objectstore.Check(t.Context(), staleListings{storetest.NewMemory()}, "0"); !strings.Contains(fmt.Sprint(err), "does not list") {
		t.Errorf("error %v", err)
	}
}

func TestCanceledUploadIsOverWhenItReturns(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	dir := t.TempDir()
	store := openDirectory(t, dir)
	for range 50 {
		if err := store.Put(ctx, "a", make([]byte, 1<<16)); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, ".incomplete", "*")); left != nil {
			t.Fatalf("still writing %q", left)
		}
	}
}
