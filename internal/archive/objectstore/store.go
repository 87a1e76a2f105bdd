// Package objectstore is the client of the store that holds archived records and backups: an
// S3-compatible bucket, a container of Azure Blob Storage, or a directory that all brokers share.
package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"
	"time"

	"github.com/rs/zerolog"
)

// ErrNotFound means that the store responded, and has no such key. A missing bucket or directory is
// a different error, because it says nothing about the object.
var ErrNotFound = errors.New("object not found")

// ErrShort means that an object ends before the requested range does.
var ErrShort = errors.New("the object is shorter than expected")

// ToEnd is the length that makes Get read the rest of an object.
const ToEnd = -1

// requestTimeout bounds a request whose context has no earlier deadline. It allows a 64 MiB object
// about 200 KiB/s.
const requestTimeout = 5 * time.Minute

// Object is an entry of a listing.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time // by the store's clock
}

// Store is a set of objects. Its methods are safe for concurrent use, and return when their context
// ends. After an error, the outcome of Put and Delete is unknown.
//
// A key is a slash-separated path, relative to the prefix in the store's URL. It does not start with
// a dot, has no empty, "." or ".." element, and is not a directory of another key.
type Store interface {
	// Put stores data atomically and durably. It does not retain data.
	Put(ctx context.Context, key string, data []byte) error
	// Get reads length bytes at offset, or the rest with ToEnd. It never returns fewer bytes.
	Get(ctx context.Context, key string, offset, length int64) ([]byte, error)
	// List returns all objects whose key starts with prefix, sorted by key.
	List(ctx context.Context, prefix string) ([]Object, error)
	// ListPage returns the first of those objects whose key is greater than after. If more is set,
	// it has returned at least one, and others may follow. A page usually costs one request.
	ListPage(ctx context.Context, prefix, after string) (page []Object, more bool, _ error)
	// Delete removes an object. A missing key is not an error.
	Delete(ctx context.Context, key string) error
}

// Config locates a store. A directory needs only URL.
type Config struct {
	URL      string // s3://bucket/prefix, azblob://account/container/prefix or file:///directory
	Endpoint string // http or https URL; empty for Amazon S3 or Azure's public cloud
	Region   string // empty to ask the store

	HostStyle  bool   // the bucket is a subdomain of the endpoint, instead of the first element of the path
	CAFile     string // PEM certificates that verify the endpoint; empty for the system's
	Encryption string // AES256, aws:kms or a KMS key; empty for the bucket's default

	// For Azure, SecretKey is an account key, and SessionToken a SAS token.
	AccessKey, SecretKey, SessionToken string
	// WorkloadIdentity takes credentials from the cloud's environment, which on AWS includes the instance
	// metadata service. Without it, nothing but the endpoint is contacted.
	WorkloadIdentity bool
}

// Open validates cfg and returns its store. It sends no request. Its errors do not quote URLs, which
// may contain misplaced credentials.
func Open(cfg Config) (Store, error) { return OpenWithLogger(cfg, zerolog.Nop()) }

// OpenWithLogger is like Open. The store logs a warning if it finds that the server does not verify
// uploads in the usual way.
func OpenWithLogger(cfg Config, log zerolog.Logger) (Store, error) { return open(cfg, nil, log) }

// open uses profile, which may be nil, if cfg has no credentials.
func open(cfg Config, profile *awsProfile, log zerolog.Logger) (Store, error) {
	u, err := url.Parse(cfg.URL)
	switch {
	case err != nil || u.Scheme != "s3" && u.Scheme != "azblob" && u.Scheme != "file":
		return nil, errors.New("invalid archive URL: must be s3://bucket/prefix, azblob://account/container/prefix or file:///directory")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("invalid archive URL: must not contain credentials, a query or a fragment")
	case u.Scheme == "file":
		return openDirectory(u)
	case u.Scheme == "azblob":
		return openContainer(u, cfg)
	}
	return openBucket(u, cfg, profile, log)
}

// CheckKey returns an error if key is not valid in a Store.
func CheckKey(key string) error {
	if !fs.ValidPath(key) || strings.HasPrefix(key, ".") || strings.Contains(key, `\`) {
		return fmt.Errorf("invalid object key %q", key)
	}
	return nil
}

// CheckRange returns the number of bytes that Get reads from an object of the given size.
func CheckRange(offset, length, size int64) (int64, error) {
	if offset < 0 || offset > size || length > size-offset {
		return 0, fmt.Errorf("%w: %d bytes at offset %d are outside its %d bytes", ErrShort, max(length, 0), offset, size)
	}
	if length < 0 {
		return size - offset, nil
	}
	return length, nil
}
