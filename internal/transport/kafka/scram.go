package kafka

import (
	"crypto"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// The client's two messages (RFC 5802, section 7), without channel binding.
var (
	scramFirst = regexp.MustCompile(`^([ny],(?:a=([^,]*))?,)(n=([^,]+),r=([^,]+)(?:,.*)?)$`)
	scramFinal = regexp.MustCompile(`^(c=([^,]+),r=([^,]+)(?:,.*)?),p=([^,]+)$`)
	scramName  = strings.NewReplacer("=2C", ",", "=3D", "=")
)

// scramExchange is the server side of SCRAM. SCRAM libraries cannot be used here: librdkafka before
// 2.6.1, and so kcat, repeats its own nonce in front of the combined one, which they reject.
type scramExchange struct {
	keys core.SCRAMKeys
	hash crypto.Hash

	// Set by the first message.
	user, gs2Header, nonce string
	transcript             string
	key                    core.SCRAMKey
}

func (e *scramExchange) step(token string) (string, *core.Credentials, error) {
	if e.transcript != "" {
		return e.final(token)
	}
	challenge, err := e.first(token)
	return challenge, nil, err
}

func (e *scramExchange) first(token string) (challenge string, err error) {
	m := scramFirst.FindStringSubmatch(token)
	if m == nil {
		return "", errBadToken
	}
	gs2Header, actAs, message, user, nonce := m[1], m[2], m[3], m[4], m[5]
	if actAs != "" && actAs != user {
		return "", errBadToken
	}
	e.user, e.gs2Header, e.nonce = scramName.Replace(user), gs2Header, nonce+rand.Text()
	if e.key, err = e.keys.SCRAMKey(e.user, e.hash); err != nil {
		return "", err
	}
	challenge = fmt.Sprintf("r=%s,s=%s,i=%d", e.nonce, base64.StdEncoding.EncodeToString(e.key.Salt), e.key.Iterations)
	e.transcript = message + "," + challenge + ","
	return challenge, nil
}

func (e *scramExchange) final(token string) (string, *core.Credentials, error) {
	m := scramFinal.FindStringSubmatch(token)
	if m == nil {
		return "", nil, errBadToken
	}
	signed, binding, nonce := []byte(e.transcript+m[1]), m[2], m[3]
	proof, err := base64.StdEncoding.DecodeString(m[4])
	if err != nil || binding != base64.StdEncoding.EncodeToString([]byte(e.gs2Header)) || !strings.HasSuffix(nonce, e.nonce) {
		return "", nil, errBadToken
	}
	signature := hmac.New(e.hash.New, e.key.ServerKey)
	signature.Write(signed)
	cr := &core.Credentials{User: e.user, SCRAM: &core.SCRAMProof{Hash: e.hash, Salt: e.key.Salt, Message: signed, Proof: proof}}
	return "v=" + base64.StdEncoding.EncodeToString(signature.Sum(nil)), cr, nil
}
