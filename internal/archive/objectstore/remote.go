package objectstore

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
)

// This file has what the clients of S3 and of Azure share.

// pageKeys is the size of a page of a listing, and the most that S3 returns.
const pageKeys = 1000

// keyPrefix turns the path of a store's URL into "", or a prefix that ends in a slash.
func keyPrefix(path string) (string, error) {
	if path = strings.Trim(path, "/"); path == "" {
		return "", nil
	}
	if CheckKey(path) != nil {
		return "", errors.New("invalid archive URL: the prefix has an empty element, a backslash or a leading dot")
	}
	return path + "/", nil
}

func isServer(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && u.RawQuery+u.Fragment == ""
}

// remoteRequest calls send for a valid key, within requestTimeout.
func remoteRequest(ctx context.Context, op, key string, explain func(op, key string, err error) error, send func(context.Context) error) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := send(ctx); err != nil {
		return explain(op, key, err)
	}
	return nil
}

// explainTransport describes an error that is not the store's response.
func explainTransport(op, key string, err error) error {
	if _, untrusted := errors.AsType[x509.UnknownAuthorityError](err); untrusted {
		return fmt.Errorf("%s %s: %w; name the CA of the store in archive-ca-file", op, key, err)
	}
	return fmt.Errorf("%s %s: %w", op, key, err)
}

// checkEmptyRange is Get for the ranges that HTTP cannot express: an empty one, or a negative offset.
func checkEmptyRange(ctx context.Context, store Store, key string, offset int64) error {
	if offset < 0 {
		return fmt.Errorf("invalid offset %d", offset)
	}
	listed, err := store.List(ctx, key)
	if err != nil || len(listed) == 0 || listed[0].Key != key {
		return cmp.Or(err, ErrNotFound)
	}
	_, err = CheckRange(offset, 0, listed[0].Size)
	return err
}

// readRange reads the response to a Get. size is its Content-Length, or negative without one.
func readRange(body io.Reader, size int64, contentRange string, offset, length int64) ([]byte, error) {
	switch {
	case offset > 0 && !strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", offset)):
		return nil, errors.New("the store ignored the requested range")
	case size >= 0 && size < length:
		return nil, fmt.Errorf("%w: %d bytes at offset %d instead of %d", ErrShort, size, offset, length)
	case length > 0 && size != length:
		return nil, fmt.Errorf("the store returned %d bytes at offset %d instead of %d", size, offset, length)
	case size < 0:
		return io.ReadAll(body)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(body, data); err != nil {
		return nil, err
	}
	return data, nil
}

func sortByKey(objects []Object) {
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
}
