package source

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/youmark/pkcs8"
)

// keyFiles is a certificate and its key in PEM files. The key may be encrypted.
type keyFiles struct {
	cert, key string
	setting   string // names the password in errors
	password  func() (string, error)
}

// takeKeyFiles moves the certificate and key out of s, which cannot decrypt a key. It returns nil
// unless s has both.
func takeKeyFiles(s *lag.TLSSettings, setting string, password func() (string, error)) *keyFiles {
	if s == nil || s.CertFile == "" || s.KeyFile == "" {
		return nil
	}
	f := &keyFiles{s.CertFile, s.KeyFile, setting, password}
	s.CertFile, s.KeyFile = "", ""
	return f
}

// load reads the files for each connection, so that a renewed certificate needs no restart.
func (f *keyFiles) load(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	cert, certErr := lag.ReadText(f.cert)
	key, keyErr := lag.ReadText(f.key)
	password, err := f.password()
	if err := errors.Join(certErr, keyErr, err); err != nil {
		return nil, err
	}
	if encryptedKey([]byte(key)) == nil {
		pair, err := certs.LoadKeyPair(f.cert, f.key) // explains more mistakes
		return &pair, err
	}
	pair, err := parseKeyPair([]byte(cert), []byte(key), password, f.setting)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.key, err)
	}
	return &pair, nil
}

// encryptedKey returns the first encrypted key in text, or nil.
func encryptedKey(text []byte) *pem.Block {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.HasSuffix(block.Headers["Proc-Type"], "ENCRYPTED") {
			return block
		}
	}
	return nil
}

// parseKeyPair is tls.X509KeyPair for a key that may be encrypted with the password of a setting.
func parseKeyPair(cert, key []byte, password, setting string) (tls.Certificate, error) {
	if block := encryptedKey(key); block != nil {
		if password == "" {
			return tls.Certificate{}, fmt.Errorf("the key is encrypted; set %s", setting)
		}
		der, err := decryptKey(block, password)
		if err != nil {
			return tls.Certificate{}, fmt.Errorf(`cannot decrypt the key (%w); check %s, or convert the key with "openssl pkcs8 -topk8 -v2 aes256 -in KEY -out NEW"`, err, setting)
		}
		key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}) // package tls tries every encoding
	}
	return tls.X509KeyPair(cert, key)
}

// oidSHA1With3DES is the scheme that Kafka's Java client can read on every JDK.
var oidSHA1With3DES = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 3}

func decryptKey(block *pem.Block, password string) (der []byte, err error) {
	if len(block.Headers) > 0 {
		//lint:ignore SA1019 The format is weak, but it is the user's file, and librdkafka reads it.
		return x509.DecryptPEMBlock(block, []byte(password))
	}
	defer func() {
		if recover() != nil { // package cipher panics on an IV or a ciphertext of the wrong length
			err = errors.New("it is damaged")
		}
	}()
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(block.Bytes, &info); err != nil {
		return nil, errors.New("it is damaged")
	}
	var key any
	if info.Scheme.Algorithm.Equal(oidSHA1With3DES) {
		key, err = decrypt3DES(info.Scheme.Parameters.FullBytes, info.Data, password)
	} else {
		key, _, err = pkcs8.ParsePrivateKey(block.Bytes, []byte(password))
	}
	if err != nil {
		return nil, err
	}
	return x509.MarshalPKCS8PrivateKey(key)
}

// decrypt3DES implements pbeWithSHAAnd3-KeyTripleDES-CBC, which package pkcs8 lacks and package pkcs12
// does not export.
func decrypt3DES(parameters, data []byte, password string) (any, error) {
	var p struct {
		Salt       []byte
		Iterations int
	}
	if _, err := asn1.Unmarshal(parameters, &p); err != nil {
		return nil, errors.New("it is damaged")
	}
	block, err := des.NewTripleDESCipher(derivePKCS12(1, password, p.Salt, p.Iterations, 24))
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, derivePKCS12(2, password, p.Salt, p.Iterations, des.BlockSize)).CryptBlocks(plain, data)
	key, err := x509.ParsePKCS8PrivateKey(plain) // ignores the padding
	if err != nil {
		return nil, errors.New("incorrect password")
	}
	return key, nil
}

// derivePKCS12 returns size bytes of a key (purpose 1) or an IV (2), by RFC 7292, appendix B.2.
func derivePKCS12(purpose byte, password string, salt []byte, iterations, size int) (out []byte) {
	const v = sha1.BlockSize
	fill := func(b []byte) []byte { return bytes.Repeat(b, v)[:(len(b)+v-1)/v*v] } // to whole blocks
	var bmp []byte
	for _, code := range utf16.Encode([]rune(password + "\x00")) {
		bmp = binary.BigEndian.AppendUint16(bmp, code)
	}
	input := slices.Concat(fill([]byte{purpose}), fill(salt), fill(bmp))
	for len(out) < size {
		sum := sha1.Sum(input)
		for range iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		out = append(out, sum[:]...)
		for block := range slices.Chunk(input[v:], v) { // block += fill(sum) + 1
			for i, carry := v-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return out[:size]
}
