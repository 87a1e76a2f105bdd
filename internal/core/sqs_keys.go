package core

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An access key ID is AccessKeyPrefix, the token's ID in upper case, and random characters. It uses
// only the base32 alphabet, as Amazon's do.
const (
	AccessKeyPrefix = "SK"

	accessKeyTokenIDLen = 16
	accessKeyRandomLen  = 26
)

// SQSKey is the credential of an SQS client. Neither part may be logged.
type SQSKey struct {
	AccessKeyID     string `json:"accessKeyId,omitempty"`
	SecretAccessKey string `json:"secretAccessKey,omitempty"`
}

// AccessKeyTokenID returns the ID of the token that an access key names, which is safe to log. It
// returns "" if the key does not have Skein's form.
func AccessKeyTokenID(accessKeyID string) string {
	rest, hasPrefix := strings.CutPrefix(accessKeyID, AccessKeyPrefix)
	if !hasPrefix || len(rest) != accessKeyTokenIDLen+accessKeyRandomLen {
		return ""
	}
	if strings.Trim(rest, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") != "" {
		return ""
	}
	return strings.ToLower(rest[:accessKeyTokenIDLen])
}

// SignatureV4 shows that a client knows the secret of an SQS key (AWS Signature Version 4). The
// transport checks the request's date once, so a signature stays valid during a long poll.
type SignatureV4 struct {
	AccessKeyID string
	Scope       string // DATE/REGION/SERVICE/aws4_request
	// StringsToSign has one entry for each spelling of the request that the client may have signed.
	StringsToSign []string
	MAC           []byte
}

// SignedWith reports whether the signature was made with a secret access key. It compares in
// constant time.
func (s *SignatureV4) SignedWith(secretAccessKey string) bool {
	key := []byte("AWS4" + secretAccessKey)
	for part := range strings.SplitSeq(s.Scope, "/") {
		key = hmacSHA256(key, part)
	}
	for _, text := range s.StringsToSign {
		if hmac.Equal(hmacSHA256(key, text), s.MAC) {
			return true
		}
	}
	return false
}

func hmacSHA256(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

// The reasons for which an Authenticator rejects an SQS key. SQS has an error code for each.
var (
	ErrBadAccessKey = fmt.Errorf("%w: the access key is unknown, expired or revoked; 'broker tokens create USER --sqs' creates one", topology.ErrUnauthenticated)
	ErrBadSignature = fmt.Errorf("%w: the signature does not match; check the secret access key, and that no proxy changes the Host header, the path or the body", topology.ErrUnauthenticated)
)
