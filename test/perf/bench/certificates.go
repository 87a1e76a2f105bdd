package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// certificates are the PEM files of a secured cluster. Its brokers share them.
type certificates struct {
	clientPorts identity
	peerPorts   identity // both sides of a connection between brokers present it
}

// An identity is a certificate with a CA of its own.
type identity struct {
	keyAndCert, ca string // files
}

const (
	peerCommonName = "peer"
	skeinPeerName  = "peer.skein.internal"
)

// newCertificates writes the files to dir, and returns the configuration of clients.
func newCertificates(dir string, addrs []string) (certificates, *tls.Config, error) {
	clientPorts, ca, err := newIdentity(dir, "broker", addrs)
	if err != nil {
		return certificates{}, nil, err
	}
	peerPorts, _, err := newIdentity(dir, peerCommonName, addrs, skeinPeerName)
	if err != nil {
		return certificates{}, nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	return certificates{clientPorts, peerPorts}, &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}, nil
}

// newIdentity also returns the certificate of the CA.
func newIdentity(dir, name string, addrs []string, dnsNames ...string) (identity, *x509.Certificate, error) {
	ca, caKey, err := issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name + " CA"}, IsCA: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil, nil)
	if err != nil {
		return identity{}, nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: dnsNames, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, addr := range addrs {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(addr))
	}
	cert, key, err := issue(template, ca, caKey)
	if err != nil {
		return identity{}, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return identity{}, nil, err
	}
	id := identity{keyAndCert: filepath.Join(dir, name+".pem"), ca: filepath.Join(dir, name+"-ca.pem")}
	keyAndCert := slices.Concat(encodePEM("PRIVATE KEY", keyDER), encodePEM("CERTIFICATE", cert.Raw))
	return id, ca, errors.Join(
		os.WriteFile(id.keyAndCert, keyAndCert, 0o600),
		os.WriteFile(id.ca, encodePEM("CERTIFICATE", ca.Raw), 0o644),
	)
}

// issue creates a key and its certificate, which is self-signed if ca is nil.
func issue(template, ca *x509.Certificate, caKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if ca == nil {
		ca, caKey = template, key
	}
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().AddDate(1, 0, 0)
	template.BasicConstraintsValid = true
	der, err := x509.CreateCertificate(rand.Reader, template, ca, key.Public(), caKey)
	if err != nil {
		return nil, nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
