package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"regexp"

	"github.com/minio/minio-go/v7"
	"github.com/skeinmq/skein/internal/base/crc32c"
)

// A verification is a way to find out that an upload was damaged. Records leave the disks once they
// are uploaded, so every Put uses one. The payload is unsigned, because SHA-256 would cost more CPU
// than the rest of archiving; the signature covers the checksum.
type verification string

// The verifications, cheapest first.
const (
	byCRC     verification = "CRC-32C"
	byMD5     verification = "Content-MD5"
	byReading verification = "reading back"
)

func (b *bucket) Put(ctx context.Context, key string, data []byte) error {
	return remoteRequest(ctx, "put", key, b.explain, func(ctx context.Context) error {
		v, err := b.chooseVerification(ctx)
		if err != nil {
			return err
		}
		stored, err := b.upload(ctx, key, data, v, data)
		// A response without an ETag may not come from the server that the probe has tested.
		if err != nil || v != byReading && stored.ETag != "" {
			return err
		}
		return b.readBack(ctx, key, data)
	})
}

// upload sends data with the checksum of summed, in one request.
func (b *bucket) upload(ctx context.Context, key string, data []byte, v verification, summed []byte) (minio.UploadInfo, error) {
	options := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: b.encryption}
	var contentMD5 string
	switch v {
	case byCRC:
		crc := crc32c.Checksum(summed)
		options.UserMetadata = map[string]string{"X-Amz-Checksum-Crc32c": base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc))}
	case byMD5:
		sum := md5.Sum(summed)
		contentMD5 = base64.StdEncoding.EncodeToString(sum[:])
	}
	body := newUploadBody(data)
	defer body.release()
	return b.client.PutObject(ctx, b.name, b.prefix+key, body, int64(len(data)), contentMD5, "", options)
}

// readBack compares an object with what was uploaded. It deletes an object that differs, because
// whoever lists it would take it for a successful upload.
func (b *bucket) readBack(ctx context.Context, key string, data []byte) error {
	stored, err := b.download(ctx, key, 0, ToEnd)
	if err != nil {
		return fmt.Errorf("the upload is unverified: %v", b.explain("get", key, err)) // hides ErrNotFound
	}
	if !bytes.Equal(stored, data) {
		return errors.Join(errors.New("the store has other bytes than were uploaded"), b.Delete(ctx, key))
	}
	return nil
}

// chooseVerification probes the server until it has a result, which it keeps.
func (b *bucket) chooseVerification(ctx context.Context) (_ verification, err error) {
	select {
	case b.probing <- struct{}{}:
		defer func() { <-b.probing }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if b.verification == "" {
		if b.verification, err = b.probe(ctx); err == nil && b.verification != byCRC {
			b.log.Warn().Str("instead", string(b.verification)).Msg("object store does not verify CRC-32C checksums; uploads use a slower check")
		}
	}
	return b.verification, err
}

// checksumMismatch matches the errors for a wrong checksum, whose codes differ between servers.
var checksumMismatch = regexp.MustCompile(`(?i)digest|checksum|md5`)

// probe returns the first verification for which the server accepts a right checksum and rejects a
// wrong one. Servers variously ignore, echo or reject the headers that they do not implement.
func (b *bucket) probe(ctx context.Context) (verification, error) {
	var written []string
	defer func() {
		for _, key := range written {
			_ = b.Delete(ctx, key) // Check reports a store that cannot delete
		}
	}()
	const content = "right"
	upload := func(v verification, summed string) error {
		key := checksPrefix + "checksum-" + rand.Text() // see keyInterval
		_, err := b.upload(ctx, key, []byte(content), v, []byte(summed))
		if err == nil {
			written = append(written, key)
		}
		return err
	}
	for _, v := range []verification{byCRC, byMD5} {
		err := upload(v, content)
		if err == nil {
			err = upload(v, "wrong")
			if response := minio.ToErrorResponse(err); checksumMismatch.MatchString(response.Code + response.Message) {
				return v, nil
			}
		}
		status := minio.ToErrorResponse(err).StatusCode
		if err != nil && (status == 0 || status == http.StatusTooManyRequests || status >= http.StatusBadGateway) {
			return "", err // an outage says nothing about checksums
		}
	}
	if err := upload(byReading, content); err != nil {
		return "", err
	}
	return byReading, nil
}
