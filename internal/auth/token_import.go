package auth

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// An imported secret must have the form of a generated one. Tokens are stored as fast hashes, and their
// logins are not rate limited, so both depend on secrets that cannot be guessed.
var (
	bearerForm          = regexp.MustCompile(`^` + tokenPrefix + `([a-z2-7]{16})_([A-Z2-7]{26})$`)
	secretAccessKeyForm = regexp.MustCompile(`^[0-9a-f]{64}$`)
)

// minVariety is reached by all but about one in 500 million random secrets.
const minVariety = 9

const generateHint = "create one with 'broker tokens generate'"

// GenerateToken returns a new secret for ImportToken.
func GenerateToken(sqs bool) core.TokenSecret {
	if sqs {
		_, key := newSQSKey("", "", 0)
		return core.TokenSecret{SQSKey: key}
	}
	_, secret := newToken("", "", "", 0)
	return core.TokenSecret{Secret: secret}
}

// CheckTokenSecret returns the ID of the token with the secret s, or the error with which ImportToken
// would reject s. The error quotes no part of it.
func CheckTokenSecret(s core.TokenSecret) (id string, _ error) {
	switch {
	case s.SQSKey == core.SQSKey{}:
		return checkBearer(s.Secret)
	case s.Secret != "":
		return "", invalid("secret: give either a token or an SQS key")
	}
	return checkSQSKey(s.SQSKey)
}

func checkBearer(secret string) (id string, _ error) {
	parts := bearerForm.FindStringSubmatch(secret)
	switch {
	case parts == nil:
		return "", invalid("secret: not a token from an administrator, which is skein_ and 43 more characters; %s", generateHint)
	case !looksRandom(parts[2]):
		return "", invalid("secret: the token is not random; %s", generateHint)
	}
	return parts[1], nil
}

func checkSQSKey(key core.SQSKey) (id string, _ error) {
	id = core.AccessKeyTokenID(key.AccessKeyID)
	switch {
	case id == "":
		return "", invalid("access key ID: must be SK and 42 characters from A-Z 2-7; %s", generateHint)
	case !secretAccessKeyForm.MatchString(key.SecretAccessKey):
		return "", invalid("secret access key: must be 64 characters from 0-9 a-f; %s", generateHint)
	}
	random := key.AccessKeyID[len(core.AccessKeyPrefix)+len(id):]
	if !looksRandom(random) || !looksRandom(key.SecretAccessKey) {
		return "", invalid("secret: the SQS key is not random; %s", generateHint)
	}
	return id, nil
}

// looksRandom rejects placeholders: text with few different characters, or few different steps between
// them, such as AAAA or ABCD. It cannot prove that a secret is random.
func looksRandom(text string) bool {
	characters := map[byte]bool{}
	steps := map[byte]bool{}
	for i := range len(text) {
		characters[text[i]] = true
		if i > 0 {
			steps[text[i]-text[i-1]] = true
		}
	}
	return min(len(characters), len(steps)) >= minVariety
}

// CheckTokenImport returns the ID of a token, or the error with which ImportToken would reject it in any
// cluster.
func CheckTokenImport(c core.Caller, r core.TokenImport) (id string, _ error) {
	id, err := CheckTokenSecret(r.TokenSecret)
	if err = cmp.Or(err, checkTokenRequest(c, r.User, r.Description, 0)); err != nil {
		return "", err
	}
	if left := time.Until(r.Expires); left <= 0 || left > maxTokenTTL {
		return "", invalid("expires: must be a time in the future, and within %s", units.FormatDuration(maxTokenTTL))
	}
	return id, nil
}

// ImportToken implements core.SecurityAdmin.
func (m manager) ImportToken(ctx context.Context, c core.Caller, r core.TokenImport) (core.TokenInfo, error) {
	id, err := CheckTokenImport(c, r)
	if err = cmp.Or(m.admit(c), err); err != nil {
		return core.TokenInfo{}, err
	}
	var imported apiToken
	edit := func(d *document) (err error) {
		imported, err = m.importInto(d, id, r)
		return err
	}
	if r.DryRun {
		err = m.store.preview(ctx, edit)
	} else {
		err = m.change(ctx, c, edit)
	}
	if err != nil {
		return core.TokenInfo{}, err
	}
	return imported.TokenInfo, nil
}

func (m manager) importInto(d *document, id string, r core.TokenImport) (apiToken, error) {
	t, exists := d.Tokens[id]
	switch {
	case d.wasRevoked(id):
		return t, fmt.Errorf("%w: token %s was revoked; replace it with one from 'broker tokens generate'", topology.ErrConflict, id)
	case !exists:
		t = tokenWithSecret(r.TokenSecret)
		t.ID = id
		t.User = r.User
		t.Created = creationTime()
	case t.User != r.User:
		return t, fmt.Errorf("%w: token %s belongs to user %q", topology.ErrConflict, id, t.User)
	case !t.hasSecret(r.TokenSecret):
		return t, fmt.Errorf("%w: token %s exists with another secret", topology.ErrConflict, id)
	}
	t.Description = cmp.Or(r.Description, t.Description)
	t.Expires = r.Expires.UTC().Truncate(time.Millisecond)
	d.limitOwnTokens(t)
	return t, d.putToken(t)
}

// tokenWithSecret returns a token without its TokenInfo. s must be valid.
func tokenWithSecret(s core.TokenSecret) (t apiToken) {
	hash := sha256.Sum256([]byte(cmp.Or(s.Secret, s.AccessKeyID)))
	t.Hash = hash[:]
	if s.Secret != "" {
		return t
	}
	t.SQS = true
	t.SQSSeed = make([]byte, sqsSeedBytes)
	rand.Read(t.SQSSeed)
	secret, _ := hex.DecodeString(s.SecretAccessKey)
	t.SQSMask = t.masked(secret, s.AccessKeyID)
	return t
}

func (t apiToken) hasSecret(s core.TokenSecret) bool {
	isSQSKey := s.Secret == ""
	if t.isSQSKey() != isSQSKey || !t.hasHashOf(cmp.Or(s.Secret, s.AccessKeyID)) {
		return false
	}
	return !isSQSKey || hmac.Equal([]byte(t.secretAccessKey(s.AccessKeyID)), []byte(s.SecretAccessKey))
}
