package sigv4

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// signedAt is the X-Amz-Date of the pinned requests. Half a minute later, the scope's day is over.
var signedAt = time.Date(2026, 3, 1, 23, 59, 30, 0, time.UTC)

// vectors holds requests that botocore's signer produced offline.
type vectors struct {
	SecretAccessKey string
	Requests        []vector
}

type vector struct {
	Name string
	Head []string // the request line and the headers
	Body string
}

func (v vector) head() string { return strings.Join(v.Head, "\r\n") + "\r\n\r\n" }

func loadVectors(t testing.TB) (v vectors) {
	encoded, err := os.ReadFile("testdata/botocore.json")
	if err == nil {
		err = json.Unmarshal(encoded, &v)
	}
	if err != nil || len(v.Requests) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	return v
}

func readHead(head string) (*http.Request, error) {
	return http.ReadRequest(bufio.NewReader(strings.NewReader(head)))
}

var errWrongMAC = errors.New("wrong MAC")

// verify takes the steps of a server.
func verify(head, body, secret string, now time.Time) error {
	r, err := readHead(head)
	if err != nil {
		return err
	}
	a, err := Parse(r)
	if err != nil {
		return err
	}
	if err := a.Check(r, now); err != nil {
		return err
	}
	if !a.Signature(r, sha256.Sum256([]byte(body))).SignedWith(secret) {
		return errWrongMAC
	}
	return nil
}

func describe(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code + ": " + e.Message
	}
	return fmt.Sprint(err)
}

func TestBotocoreSignatures(t *testing.T) {
	v := loadVectors(t)
	for _, r := range v.Requests {
		if err := verify(r.head(), r.Body, v.SecretAccessKey, signedAt); err != nil {
			t.Errorf("%s: %v", r.Name, err)
		}
		if err := verify(r.head(), r.Body+" ", v.SecretAccessKey, signedAt); err != errWrongMAC {
			t.Errorf("%s, with another body: %v", r.Name, err)
		}
		if err := verify(r.head(), r.Body, v.SecretAccessKey+"0", signedAt); err != errWrongMAC {
			t.Errorf("%s, with another secret: %v", r.Name, err)
		}
	}
}

func TestChangedRequestsAreRejected(t *testing.T) {
	v := loadVectors(t)
	r := v.Requests[0]
	const added = "Content-Length:" // a header is added before this one
	var manyNames strings.Builder
	for i := range maxSignedHeaders {
		fmt.Fprintf(&manyNames, "h%d;", i)
	}
	for _, c := range []struct{ old, new, want string }{
		{".SendMessage", ".PurgeQueue", "wrong MAC"},
		{added, "X-Amz-Target: AmazonSQS.PurgeQueue\r\n" + added, "wrong MAC"},
		{"POST / ", "POST /000000000000/jobs ", "wrong MAC"},
		{"POST / ", "POST /?a=b ", "wrong MAC"},
		{"skein:9250", "other:9250", "wrong MAC"},
		{"skein:9250", "skein:9251", "wrong MAC"},
		{"skein:9250", "skein", "wrong MAC"},
		{"us-east-1", "eu-west-1", "wrong MAC"},
		{"T235930Z", "T235931Z", "wrong MAC"},
		{"/sqs/", "/sns/", "SignatureDoesNotMatch: Credential should be scoped"},
		{"/20260301/", "/20260302/", "SignatureDoesNotMatch: the date in Credential"},
		{"x-amzn-query-mode: true\r\n", "", `SignatureDoesNotMatch: the signed header "x-amzn-query-mode" is missing`},
		{";host", "", "IncompleteSignature: SignedHeaders must include host"},
		{";x-amz-date", "", "IncompleteSignature: SignedHeaders must include x-amz-date"},
		{";x-amz-target", "", "IncompleteSignature: SignedHeaders must include x-amz-target"},
		{";host", ";host;host", "IncompleteSignature: the names in SignedHeaders"},
		{";host", ";host;Host", "IncompleteSignature: the names in SignedHeaders"},
		{"SignedHeaders=", "SignedHeaders=" + manyNames.String(), "IncompleteSignature: the Authorization header needs SignedHeaders"},
		{"20260301T235930Z", "yesterday", "IncompleteSignature: X-Amz-Date"},
		{added, "X-Amz-Content-Sha256: UNSIGNED-PAYLOAD\r\n" + added, "IncompleteSignature: unsigned and streaming"},
		{"POST / ", "POST /?X-Amz-Signature=00 ", "IncompleteSignature: presigned"},
		{"AWS4-HMAC-SHA256", "Bearer", "IncompleteSignature: the Authorization header must use"},
		{"/aws4_request", "", "IncompleteSignature: the Authorization header needs Credential"},
		{"Signature=", "Signature=00", "IncompleteSignature: the Authorization header needs a Signature"},
		{"Signature=", "Signature=00, Signature=", "IncompleteSignature: the Authorization header must have only"},
		{"us-east-1", strings.Repeat("r", maxHeaderBytes), "IncompleteSignature: the Authorization header has more than"},
		{added, "Authorization: Bearer x\r\n" + added, "IncompleteSignature: the request has several"},
		{"Authorization:", "X-Other:", ErrUnsigned.Error()},
	} {
		got := describe(verify(strings.Replace(r.head(), c.old, c.new, 1), r.Body, v.SecretAccessKey, signedAt))
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%q replaced by %.60q: got %s, want %s", c.old, c.new, got, c.want)
		}
	}
}

func TestClockSkew(t *testing.T) {
	v := loadVectors(t)
	r := v.Requests[0]
	for skew, want := range map[time.Duration]string{
		maxSkew:                "<nil>",
		-maxSkew:               "<nil>",
		maxSkew + time.Second:  "SignatureDoesNotMatch: Signature expired: 20260301T235930Z is now earlier than 20260301T235931Z (20260302T001431Z - 15 min.)",
		-maxSkew - time.Second: "SignatureDoesNotMatch: Signature not yet current: 20260301T235930Z is still later than 20260301T235929Z (20260301T234429Z + 15 min.)",
	} {
		now := signedAt.Add(skew).In(time.FixedZone("", 3600))
		if got := describe(verify(r.head(), r.Body, v.SecretAccessKey, now)); got != want {
			t.Errorf("after %v: got %s, want %s", skew, got, want)
		}
	}
}

func TestRegionFitsAnARN(t *testing.T) {
	for region, want := range map[string]string{"eu-west-1": "eu-west-1", "elasticmq": "elasticmq", "a:b": "", strings.Repeat("r", 65): ""} {
		if got := (&Authorization{region: region}).Region(); got != want {
			t.Errorf("%q: got %q, want %q", region, got, want)
		}
	}
}

// FuzzVerify checks that no request panics, and that a valid one has an operation and a body that
// botocore signed.
func FuzzVerify(f *testing.F) {
	v := loadVectors(f)
	signedBodies := map[string]bool{}
	for _, r := range v.Requests {
		f.Add(r.head(), r.Body)
		signedBodies[r.Body] = true
	}
	f.Fuzz(func(t *testing.T, head, body string) {
		if verify(head, body, v.SecretAccessKey, signedAt) != nil {
			return
		}
		r, _ := readHead(head)
		if target := r.Header.Get("X-Amz-Target"); target != "AmazonSQS.SendMessage" || !signedBodies[body] {
			t.Errorf("accepted %q with the body %q", target, body)
		}
	})
}
