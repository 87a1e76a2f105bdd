package oidc

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/rs/zerolog"
)

// Pod is the Kubernetes pod that runs the broker.
type Pod struct {
	StatefulSet string
	APIServer   string // URL
	Account     string // directory with the token, ca.crt and namespace of its service account
}

// OwnPod returns nil unless the broker is part of a StatefulSet, and its environment names the API server.
func OwnPod(statefulSet string) *Pod {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if statefulSet == "" || host == "" || port == "" {
		return nil
	}
	return &Pod{
		StatefulSet: statefulSet,
		APIServer:   "https://" + net.JoinHostPort(host, port),
		Account:     "/var/run/secrets/kubernetes.io/serviceaccount",
	}
}

// issuer describes the issuer of the pod's own token. Its audience is STATEFULSET.NAMESPACE, so that one
// Skein cluster cannot use its clients' tokens at another.
func (p *Pod) issuer(logger zerolog.Logger) (Config, error) {
	tokenFile := filepath.Join(p.Account, "token")
	token, errToken := os.ReadFile(tokenFile)
	namespace, errNamespace := os.ReadFile(filepath.Join(p.Account, "namespace"))
	if err := errors.Join(errToken, errNamespace); err != nil {
		return Config{}, err
	}
	url := claimedIssuer(strings.TrimSpace(string(token)))
	if url == "" {
		return Config{}, errors.New(tokenFile + " is no JWT with an issuer")
	}
	return Config{
		URL: url, Audience: p.StatefulSet + "." + strings.TrimSpace(string(namespace)),
		CAFile: filepath.Join(p.Account, "ca.crt"), TokenFile: tokenFile, Logger: logger, apiServer: p.APIServer,
	}, nil
}

// claimedIssuer returns a token's iss without verifying it, or "" if it has none.
func claimedIssuer(token string) string {
	jws, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return ""
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	_ = json.Unmarshal(jws.UnsafePayloadWithoutVerification(), &claims)
	return claims.Issuer
}
