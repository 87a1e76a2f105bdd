package objectstore

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/skeinmq/skein/internal/base/crc32c"
)

// identityTimeout bounds a request for temporary credentials, during which all requests wait.
const identityTimeout = 10 * time.Second

// bucket is a prefix in an S3-compatible bucket.
type bucket struct {
	client *minio.Core
	name   string
	prefix string            // empty, or ends in a slash
	redact *strings.Replacer // removes the keys from the text of responses
}

func openBucket(u *url.URL, cfg Config) (Store, error) {
	b := &bucket{name: u.Host, redact: strings.NewReplacer()}
	if s3utils.CheckValidBucketName(b.name) != nil || u.Port() != "" {
		return nil, errors.New("invalid archive URL: s3:// must be followed by a bucket name; the server belongs in archive-endpoint")
	}
	if prefix := strings.Trim(u.Path, "/"); prefix != "" {
		if CheckKey(prefix) != nil {
			return nil, errors.New("invalid archive URL: the prefix has an empty element, a backslash or a leading dot")
		}
		b.prefix = prefix + "/"
	}
	endpoint, err := url.Parse(cmp.Or(cfg.Endpoint, "https://s3.amazonaws.com"))
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Host == "" ||
		endpoint.User != nil || strings.Trim(endpoint.Path, "/")+endpoint.RawQuery+endpoint.Fragment != "" {
		return nil, errors.New("invalid archive-endpoint: must be https://host[:port] or http://host[:port]")
	}
	// Callers retry with their own backoff, so a failure is reported after about a second.
	options := &minio.Options{Secure: endpoint.Scheme == "https", Region: cfg.Region, MaxRetries: 3}
	if options.Transport, err = newTransport(options.Secure); err != nil {
		return nil, err
	}
	switch {
	case cfg.WorkloadIdentity && cfg.AccessKey+cfg.SecretKey != "":
		return nil, errors.New("archive-workload-identity cannot be combined with archive-access-key and archive-secret-key")
	case cfg.WorkloadIdentity:
		options.Creds = credentials.New(&credentials.IAM{Region: cfg.Region, Client: &http.Client{Timeout: identityTimeout}})
	case cfg.AccessKey == "" || cfg.SecretKey == "":
		return nil, errors.New("an s3:// URL needs SKEIN_ARCHIVE_ACCESS_KEY and SKEIN_ARCHIVE_SECRET_KEY, or SKEIN_ARCHIVE_WORKLOAD_IDENTITY=true")
	default:
		options.Creds = credentials.NewStaticV4(cfg.AccessKey, cfg.SecretKey, "")
		b.redact = strings.NewReplacer(cfg.SecretKey, "[secret key]", cfg.AccessKey, "[access key]")
	}
	if b.client, err = minio.NewCore(endpoint.Host, options); err != nil {
		return nil, fmt.Errorf("invalid archive-endpoint: %w", err)
	}
	return b, nil
}

// Put sends one request with a CRC-32C for the store to verify. The payload is unsigned, because
// SHA-256 or MD5 would cost more CPU than the rest of archiving; the signature covers the checksum.
func (b *bucket) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.request(ctx, "put", key, func(ctx context.Context) error {
		var crc uint32
		var size int64
		for _, part := range parts {
			crc, size = crc32c.Update(crc, part), size+int64(len(part))
		}
		body := &partsReader{parts: parts}
		defer body.release()
		checksum := base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc))
		_, err := b.client.PutObject(ctx, b.name, b.prefix+key, io.NewSectionReader(body, 0, size), size, "", "",
			minio.PutObjectOptions{DisableContentSha256: true, UserMetadata: map[string]string{"X-Amz-Checksum-Crc32c": checksum}})
		return err
	})
}

func (b *bucket) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	var data []byte
	err := b.request(ctx, "get", key, func(ctx context.Context) error {
		var options minio.GetObjectOptions
		switch {
		case offset < 0:
			return fmt.Errorf("invalid offset %d", offset)
		case length == 0: // HTTP has no empty range
			listed, err := b.List(ctx, key)
			if err != nil || len(listed) == 0 || listed[0].Key != key {
				return cmp.Or(err, ErrNotFound)
			}
			_, err = CheckRange(offset, 0, listed[0].Size)
			return err
		case length > 0:
			options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
		case offset > 0:
			options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		}
		body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+key, options)
		if err != nil {
			return err
		}
		defer body.Close()
		switch {
		case offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
			return errors.New("the store ignored the requested range")
		case length > 0 && info.Size != length:
			return fmt.Errorf("the store returned %d bytes at offset %d instead of %d", info.Size, offset, length)
		case info.Size < 0:
			data, err = io.ReadAll(body)
		default:
			data = make([]byte, info.Size)
			_, err = io.ReadFull(body, data)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

func (b *bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var objects []Object
	for info := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}) {
		if info.Err != nil {
			return nil, b.explain("list", prefix, info.Err)
		}
		if key := strings.TrimPrefix(info.Key, b.prefix); CheckKey(key) == nil { // skips the markers of directories
			objects = append(objects, Object{Key: key, Size: info.Size, Modified: info.LastModified})
		}
	}
	if err := ctx.Err(); err != nil { // the iterator stops silently, and the listing is incomplete
		return nil, b.explain("list", prefix, err)
	}
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return objects, nil
}

// pageKeys is the most that S3 returns for one request.
const pageKeys = 1000

func (b *bucket) ListPage(ctx context.Context, prefix, after string) (page []Object, more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
	if after != "" {
		options.StartAfter = b.prefix + after
	}
	for info := range b.client.ListObjectsIter(ctx, b.name, options) {
		if err = info.Err; err != nil {
			break
		}
		if key := strings.TrimPrefix(info.Key, b.prefix); CheckKey(key) == nil && key > after {
			page = append(page, Object{Key: key, Size: info.Size, Modified: info.LastModified})
		}
		if more = len(page) == pageKeys; more {
			break
		}
	}
	if err = cmp.Or(err, ctx.Err()); err != nil && len(page) == 0 { // a canceled iterator stops silently
		return nil, false, b.explain("list", prefix, err)
	}
	slices.SortFunc(page, func(a, b Object) int { return strings.Compare(a.Key, b.Key) })
	return page, more || err != nil, nil // the next page meets a lasting error again
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	err := b.request(ctx, "delete", key, func(ctx context.Context) error {
		return b.client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

func (b *bucket) request(ctx context.Context, op, key string, send func(context.Context) error) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := send(ctx); err != nil {
		return b.explain(op, key, err)
	}
	return nil
}

// remedies tell an operator what to change after an S3 error code.
var remedies = map[string]string{
	"NoSuchBucket":                 "create the bucket, or correct the URL",
	"InvalidAccessKeyId":           "check archive-access-key",
	"SignatureDoesNotMatch":        "check archive-secret-key",
	"AccessDenied":                 "the credentials need permission to list the bucket, and to get, put and delete objects under the prefix",
	"AuthorizationHeaderMalformed": "check archive-region",
	"PermanentRedirect":            "check archive-region and archive-endpoint",
	"RequestTimeTooSkewed":         "correct this machine's clock",
}

// explain drops minio's error response after taking its text, because stores quote the access key.
func (b *bucket) explain(op, key string, err error) error {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	switch {
	case !ok:
		return fmt.Errorf("%s %s: %w", op, key, err)
	case response.StatusCode == http.StatusNotFound && response.XMLName.Local == "":
		// minio-go makes up NoSuchKey for any 404, such as that of a proxy without a backend.
		return fmt.Errorf("%s %s: status 404 without an S3 error; check archive-endpoint", op, key)
	case response.Code == minio.NoSuchKey:
		return fmt.Errorf("%s %s: %w", op, key, ErrNotFound)
	}
	text := fmt.Sprintf("%s (%s)", strings.TrimSuffix(b.redact.Replace(response.Error()), "."), response.Code)
	if remedy := remedies[response.Code]; remedy != "" {
		text += "; " + remedy
	}
	return fmt.Errorf("%s %s in bucket %s: %s", op, key, b.name, text)
}

// partsReader reads the concatenation of its parts until they are released. net/http may read a
// request body after the request has returned, when the caller is free to reuse the parts.
type partsReader struct {
	mu    sync.Mutex
	parts [][]byte
	next  int   // index of the part at which the last read ended
	start int64 // offset of parts[next]
}

func (r *partsReader) ReadAt(p []byte, offset int64) (n int, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if offset < r.start {
		r.next, r.start = 0, 0
	}
	for ; r.next < len(r.parts); r.next++ {
		part := r.parts[r.next]
		if skip := offset + int64(n) - r.start; skip < int64(len(part)) {
			if n += copy(p[n:], part[skip:]); n == len(p) {
				return n, nil
			}
		}
		r.start += int64(len(part))
	}
	return n, io.ErrUnexpectedEOF
}

func (r *partsReader) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parts = nil
}
