#!/usr/bin/env bash
# Writes the identity of key.p12 as PEM files with OpenSSL, with the key in each kind of encryption.
set -euo pipefail
cd "$(dirname "$0")"
openssl pkcs12 -in key.p12 -passin pass:hush-store -nokeys | openssl x509 -out cert.pem
key() { openssl pkcs12 -in key.p12 -passin pass:hush-store -nocerts -nodes | openssl "$@" -passout pass:hush-key; }
key pkcs8 -topk8 -v2 aes256 -out aes.key
key pkcs8 -topk8 -v2 des3 -out des3.key
key pkcs8 -topk8 -v1 PBE-SHA1-3DES -out java.key
key pkey -traditional -aes128 -out traditional.key
