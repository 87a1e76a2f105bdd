package objectstore

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// identityClient asks for temporary credentials. All requests wait meanwhile, so it has a short timeout.
var identityClient = &http.Client{Timeout: 10 * time.Second}

const needsKeys = "an s3:// URL needs SKEIN_ARCHIVE_ACCESS_KEY and SKEIN_ARCHIVE_SECRET_KEY, or SKEIN_ARCHIVE_WORKLOAD_IDENTITY=true"

// keySource provides the credentials of a bucket, and remembers them so that errors can omit them.
type keySource struct {
	credentials.Provider
	current atomic.Pointer[credentials.Value]
}

// newKeySource chooses exactly one provider. Unlike the AWS SDKs, it has no chain that ends at the
// instance metadata service: only workload identity contacts that.
func newKeySource(cfg Config, profile *awsProfile) (*keySource, error) {
	keys := credentials.Value{
		AccessKeyID: strings.TrimSpace(cfg.AccessKey), SecretAccessKey: strings.TrimSpace(cfg.SecretKey),
		SessionToken: strings.TrimSpace(cfg.SessionToken), SignerType: credentials.SignatureV4,
	}
	switch {
	case cfg.WorkloadIdentity && cfg.hasKeys():
		return nil, errors.New("archive-workload-identity cannot be combined with archive-access-key, archive-secret-key or archive-session-token")
	case cfg.WorkloadIdentity:
		return &keySource{Provider: &credentials.IAM{Region: cfg.Region, Client: identityClient}}, nil
	case profile != nil:
		return &keySource{Provider: profile}, nil
	case keys.AccessKeyID == "" || keys.SecretAccessKey == "":
		return nil, errors.New(needsKeys)
	}
	return &keySource{Provider: &credentials.Static{Value: keys}}, nil
}

func (c Config) hasKeys() bool { return c.AccessKey+c.SecretKey+c.SessionToken != "" }

func (s *keySource) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := s.Provider.RetrieveWithCredContext(cc)
	if err != nil {
		return keys, fmt.Errorf("no credentials: %w", err)
	}
	s.current.Store(&keys)
	return keys, nil
}

// redact removes the credentials from the text of a response.
func (s *keySource) redact(text string) string {
	if keys := s.current.Load(); keys != nil {
		for _, secret := range [][2]string{{keys.SessionToken, "[session token]"}, {keys.SecretAccessKey, "[secret key]"}, {keys.AccessKeyID, "[access key]"}} {
			if secret[0] != "" {
				text = strings.ReplaceAll(text, secret[0], secret[1])
			}
		}
	}
	return text
}
