#!/usr/bin/env bash
# Regenerates the stores in this directory with OpenSSL 3.0 and keytool. They are test data only.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
rm -f ./*.pem ./*.p12 ./*.jks
keytool() { command keytool -J-Xmx128m -J-XX:TieredStopAtLevel=1 -noprompt "$@"; }
sign() { openssl x509 -req -in "$work/request" -CA ca.pem -CAkey "$work/ca.key" -days 36500 "$@"; }

openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/ca.key" -out ca.pem -subj /CN=test-ca -days 36500
openssl req -newkey rsa:2048 -nodes -keyout key.pem -out "$work/request" \
  -subj '/C=CH/O=Acme, Inc./OU=a+UID=b/CN=localhost/emailAddress=x@y'
sign -extfile <(echo subjectAltName=DNS:localhost) -out certificate.pem
sign -out version-1.pem
openssl req -new -key key.pem -subj /CN=admin -out "$work/admin"
by_leaf=(x509 -req -in "$work/admin" -CA certificate.pem -CAkey key.pem -days 36500)
openssl "${by_leaf[@]}" -extfile <(echo subjectAltName=DNS:localhost) -out by-leaf.pem
openssl "${by_leaf[@]}" -out by-leaf-version-1.pem
openssl pkcs8 -topk8 -in key.pem -passout pass:key-secret -out key-aes.pem
openssl pkcs8 -topk8 -in key.pem -passout pass:key-secret -v1 PBE-SHA1-3DES -out key-3des.pem
bundle=(-export -inkey key.pem -in certificate.pem -certfile ca.pem -name node -passout pass:store-secret)
openssl pkcs12 "${bundle[@]}" -out openssl.p12
openssl pkcs12 "${bundle[@]}" -legacy -out legacy.p12
keytool -importkeystore -srckeystore openssl.p12 -srcstorepass store-secret -srcalias node \
  -destkeystore keys.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret
keytool -importcert -file ca.pem -keystore trust.jks -storetype JKS -storepass store-secret
keytool -importcert -file ca.pem -keystore trust.p12 -storepass store-secret
keytool -genkeypair -keyalg EC -dname CN=localhost -validity 36500 -keystore keytool-ec.p12 -storepass store-secret
openssl pkcs12 -export -inkey key.pem -in certificate.pem -keypbe NONE -certpbe NONE -nomac -passout pass: -out plain.p12
openssl x509 -in certificate.pem -outform DER -out certificate.der
chains/make.sh
