package push

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const minSecretBytes = 16

// credentials are what a webhook's files held at one moment. Senders read them again for each lease,
// so a rotation needs no restart.
type credentials struct {
	keys          [][]byte
	authorization string // empty for none

	unreadable string // the setting whose file is at fault, if err is set
	err        error
}

func (w *Webhook) readCredentials() credentials {
	keys, err := readKeys(w.secretFile)
	if err != nil {
		return credentials{unreadable: "secret-file", err: err}
	}
	c := credentials{keys: keys}
	if user := w.url.User; user != nil {
		password, _ := user.Password()
		c.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password))
	}
	if w.tokenFile != "" {
		token, err := readToken(w.tokenFile)
		if err != nil {
			return credentials{unreadable: "token-file", err: err}
		}
		c.authorization = "Bearer " + token
	}
	return c
}

// readKeys returns the signing keys of a secret-file.
func readKeys(path string) (keys [][]byte, _ error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		encoded, prefixed := strings.CutPrefix(line, "whsec_")
		key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
		if !prefixed || err != nil || len(key) < minSecretBytes {
			return nil, fmt.Errorf("line %d of %s must be whsec_ and the base64 of at least %d random bytes", i+1, path, minSecretBytes)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s holds no secret", path)
	}
	return keys, nil
}

// readToken returns the token of a token-file. Its errors omit the path, because an operator may have
// put the token itself there.
func readToken(path string) (string, error) {
	text, err := readText(path)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return "", fmt.Errorf("must be the path of a file with the token: %w", e.Err)
	}
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return "", errors.New("the file is empty")
	}
	if strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return "", errors.New(`the file must hold only the token, as one word of ASCII characters without "Bearer"`)
	}
	return token, nil
}

// sign sets the headers of the Standard Webhooks scheme.
func sign(h http.Header, id string, at time.Time, body []byte, keys [][]byte) {
	timestamp := strconv.FormatInt(at.Unix(), 10)
	var signatures []string
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", timestamp)
	h.Set("Webhook-Signature", strings.Join(signatures, " "))
}
