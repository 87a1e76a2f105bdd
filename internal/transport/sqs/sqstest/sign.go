package sqstest

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// Key signs requests. The response to POST /v1/tokens with "sqs":true decodes into it.
type Key struct {
	ID              string `json:"id"` // of the token
	AccessKeyID     string `json:"accessKeyId"`
	SecretAccessKey string `json:"secretAccessKey"`
	Region          string `json:"-"` // empty means us-east-1
}

// Sign adds Signature Version 4 to a request that has X-Amz-Target, no query and a path without escapes.
// It shares no code with the broker's verifier.
func (k *Key) Sign(r *http.Request, body []byte, at time.Time) {
	const signedHeaders = "host;x-amz-date;x-amz-target"
	stamp := at.UTC().Format("20060102T150405Z")
	scope := stamp[:8] + "/" + cmp.Or(k.Region, "us-east-1") + "/sqs/aws4_request"
	canonical := fmt.Sprintf("%s\n%s\n\nhost:%s\nx-amz-date:%s\nx-amz-target:%s\n\n%s\n%x",
		r.Method, cmp.Or(r.URL.Path, "/"), r.Host, stamp, r.Header.Get("X-Amz-Target"), signedHeaders, sha256.Sum256(body))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", stamp, scope, sha256.Sum256([]byte(canonical)))

	signature := []byte("AWS4" + k.SecretAccessKey)
	for _, text := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(text))
		signature = mac.Sum(nil)
	}
	r.Header.Set("X-Amz-Date", stamp)
	r.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		k.AccessKeyID, scope, signedHeaders, signature))
}
