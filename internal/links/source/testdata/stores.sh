#!/usr/bin/env bash
# Writes the stores in this directory with the JDK's keytool. They hold one self-signed test identity.
set -euo pipefail
cd "$(dirname "$0")"
rm -f ./*.jks ./*.p12
keytool -genkeypair -keystore key.p12 -storetype PKCS12 -storepass hush-store -alias Client -keyalg EC \
  -dname CN=test -ext san=dns:kafka.test -startdate 2020/01/01 -validity 36500
keytool -importkeystore -srckeystore key.p12 -srcstorepass hush-store -srcalias Client \
  -destkeystore key.jks -deststoretype JKS -deststorepass hush-store -destkeypass hush-key
for store in JKS:trust.jks PKCS12:trust.p12; do
  keytool -exportcert -keystore key.p12 -storepass hush-store -alias Client |
    keytool -importcert -noprompt -storetype "${store%:*}" -keystore "${store#*:}" -storepass hush-store
done
