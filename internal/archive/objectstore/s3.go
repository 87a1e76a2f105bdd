package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/rs/zerolog"
)

// bucket is a prefix in an S3-compatible bucket.
type bucket struct {
	client     *minio.Core
	name       string
	prefix     string // empty, or ends in a slash
	keys       *keySource
	encryption encrypt.ServerSide // nil for the bucket's default
	log        zerolog.Logger

	probing      chan struct{} // a lock that guards verification
	verification verification  // empty until a probe has succeeded
}

func openBucket(u *url.URL, cfg Config, profile *awsProfile, log zerolog.Logger) (_ Store, err error) {
	b := &bucket{name: u.Host, log: log, probing: make(chan struct{}, 1)}
	if s3utils.CheckValidBucketName(b.name) != nil || u.Port() != "" {
		return nil, errors.New("invalid archive URL: s3:// must be followed by a bucket name; the server belongs in archive-endpoint")
	}
	if b.prefix, err = keyPrefix(u.Path); err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(cmp.Or(cfg.Endpoint, "https://s3.amazonaws.com"))
	if err != nil || !isServer(endpoint) || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("invalid archive-endpoint: must be https://host[:port] or http://host[:port]")
	}
	if b.keys, err = newKeySource(cfg, profile); err != nil {
		return nil, err
	}
	// Callers retry with their own backoff, so a failure is reported after about a second.
	options := &minio.Options{Secure: endpoint.Scheme == "https", Region: cfg.Region, Creds: credentials.New(b.keys), MaxRetries: 3}
	if options.Transport, err = newTransport(options.Secure, cfg.CAFile); err != nil {
		return nil, err
	}
	if cfg.HostStyle {
		if net.ParseIP(endpoint.Hostname()) != nil {
			return nil, errors.New("archive-host-style needs a host name in archive-endpoint, not an IP address")
		}
		options.BucketLookup = minio.BucketLookupDNS
	}
	switch key := strings.TrimSpace(cfg.Encryption); strings.ToLower(key) {
	case "":
	case "aes256":
		b.encryption = encrypt.NewSSE()
	case "aws:kms":
		b.encryption, _ = encrypt.NewSSEKMS("", nil) // only a context can be invalid
	default:
		b.encryption, _ = encrypt.NewSSEKMS(key, nil)
	}
	if b.client, err = minio.NewCore(endpoint.Host, options); err != nil {
		return nil, fmt.Errorf("invalid archive-endpoint: %w", err)
	}
	return b, nil
}

func (b *bucket) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = remoteRequest(ctx, "get", key, b.explain, func(ctx context.Context) (err error) {
		data, err = b.download(ctx, key, offset, length)
		return err
	})
	return data, err
}

func (b *bucket) download(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	var options minio.GetObjectOptions
	switch {
	case offset < 0 || length == 0:
		return nil, checkEmptyRange(ctx, b, key, offset)
	case length > 0:
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	case offset > 0:
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	body, info, header, err := b.client.GetObject(ctx, b.name, b.prefix+key, options)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return readRange(body, info.Size, header.Get("Content-Range"), offset, length)
}

func (b *bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, err := b.list(ctx, prefix, "", math.MaxInt)
	if err != nil {
		return nil, err
	}
	return objects, nil
}

func (b *bucket) ListPage(ctx context.Context, prefix, after string) ([]Object, bool, error) {
	page, err := b.list(ctx, prefix, after, pageKeys)
	if len(page) == 0 {
		return nil, false, err
	}
	return page, len(page) == pageKeys || err != nil, nil // the next page meets a lasting error again
}

// list returns up to limit objects after a key. With an error, it returns those that it has read.
func (b *bucket) list(ctx context.Context, prefix, after string, limit int) (objects []Object, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}
	if after != "" && strings.HasPrefix(after, prefix) { // otherwise SeaweedFS ignores the prefix
		options.StartAfter = b.prefix + after
	}
	for info := range b.client.ListObjectsIter(ctx, b.name, options) {
		err = info.Err
		key := strings.TrimPrefix(info.Key, b.prefix)
		if err == nil && CheckKey(key) == nil && key > after { // skips the markers of directories
			objects = append(objects, Object{Key: key, Size: info.Size, Modified: info.LastModified})
		}
		if err != nil || len(objects) == limit {
			break
		}
	}
	sortByKey(objects)
	if err := cmp.Or(err, ctx.Err()); err != nil { // a canceled iterator stops silently
		return objects, b.explain("list", prefix, err)
	}
	return objects, nil
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	err := remoteRequest(ctx, "delete", key, b.explain, func(ctx context.Context) error {
		return b.client.RemoveObject(ctx, b.name, b.prefix+key, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// remedies tell an operator what to change after an S3 error code.
var remedies = map[string]string{
	"NoSuchBucket":                 "create the bucket, or correct the URL",
	"InvalidAccessKeyId":           "check archive-access-key; a temporary key also needs archive-session-token",
	"SignatureDoesNotMatch":        "check archive-secret-key",
	"ExpiredToken":                 "renew the temporary credentials",
	"InvalidToken":                 "check archive-session-token",
	"PathStyleDomainForbidden":     "set archive-host-style",
	"SecondLevelDomainForbidden":   "set archive-host-style",
	"AuthorizationHeaderMalformed": "check archive-region",
	"PermanentRedirect":            "check archive-region and archive-endpoint",
	"RequestTimeTooSkewed":         "correct this machine's clock",
}

// permissions are the remedies for AccessDenied, by operation.
var permissions = map[string]string{
	"list":   "the credentials need s3:ListBucket",
	"get":    "the credentials need s3:GetObject, and kms:Decrypt if the object has a KMS key",
	"put":    "the credentials need s3:PutObject, and kms:GenerateDataKey with a KMS key; the bucket's policy may also require archive-encryption",
	"delete": "the credentials need s3:DeleteObject",
}

// explain drops minio's error response after taking its text, because stores quote the access key.
func (b *bucket) explain(op, key string, err error) error {
	response, ok := errors.AsType[minio.ErrorResponse](err)
	switch {
	case !ok:
		return explainTransport(op, key, err)
	case response.StatusCode == http.StatusNotFound && response.XMLName.Local == "":
		// minio-go makes up NoSuchKey for any 404, such as that of a proxy without a backend.
		return fmt.Errorf("%s %s: status 404 without an S3 error; check archive-endpoint", op, key)
	case response.Code == minio.NoSuchKey:
		return fmt.Errorf("%s %s: %w", op, key, ErrNotFound)
	case response.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return fmt.Errorf("%s %s: %w", op, key, ErrShort)
	}
	text := fmt.Sprintf("%s (%s)", strings.TrimSuffix(b.keys.redact(response.Error()), "."), response.Code)
	if response.Code == minio.AccessDenied {
		text += "; " + permissions[op]
	} else if remedy := remedies[response.Code]; remedy != "" {
		text += "; " + remedy
	}
	return fmt.Errorf("%s %s in bucket %s: %s", op, key, b.name, text)
}
