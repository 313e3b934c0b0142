#!/usr/bin/env bash
# Regenerates the certificate chains in this directory with OpenSSL 3.0. They are test data only.
# Every leaf is CN=localhost with the key ../key.pem, and is followed by its intermediate CAs.
set -euo pipefail
cd "$(dirname "$0")"
here=$PWD
rm -f ./*.pem
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
ca=basicConstraints=critical,CA:TRUE
signs=keyUsage=keyCertSign

key() { openssl genpkey -quiet -algorithm "$2" -pkeyopt "$3" -out "$1.key"; }
ec() { key "$1" EC "ec_paramgen_curve:${2:-P-256}"; }
# root NAME
root() { openssl req -x509 -key "$1.key" -subj "/CN=$1" -days 36500 -sha512 -out "$1.crt"; : >"$1.chain"; }
# sign NAME SUBJECT ISSUER "EXTENSION..." [OPTION...]; without extensions it is version 1.
sign() {
  local name=$1 subject=$2 issuer=$3 extensions=$4
  shift 4
  tr ' ' '\n' <<<"$extensions" >extensions
  openssl req -new -key "$name.key" -subj "/CN=$subject" |
    openssl x509 -req -CA "$issuer.crt" -CAkey "$issuer.key" -days 36500 -out "$name.crt" \
      ${extensions:+-extfile extensions} "$@"
  cat "$name.crt" "$issuer.chain" >"$name.chain"
}
# middle NAME ISSUER "EXTENSION..."
middle() { ec "$1"; sign "$1" "$1" "$2" "$3"; }
# leaf NAME ISSUER "EXTENSION..." [OPTION...]
leaf() { cp "$here/../key.pem" "$1.key"; sign "$1" localhost "${@:2}"; cp "$1.chain" "$here/$1.pem"; }

for curve in 256 384 521; do ec "p$curve" "P-$curve"; done
for bits in 1024 3072; do key "rsa$bits" RSA "rsa_keygen_bits:$bits"; done
openssl genpkey -algorithm ED448 -out ed448.key
ec foreign
for name in p256 p384 p521 rsa1024 rsa3072 ed448 foreign; do root $name; done
cat {p256,p384,p521,rsa1024,rsa3072,ed448}.crt >"$here/roots.pem"
cp p521.crt "$here/p521.pem"

host=subjectAltName=DNS:localhost
pss=(-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max)
leaf plain p256 $host
leaf ca-true p256 "$host $ca"
leaf any-usage p256 "$host extendedKeyUsage=anyExtendedKeyUsage"
leaf policies p256 "$host certificatePolicies=critical,1.2.3.4"
leaf uuid-extension p256 "$host 2.25.329800735698586629295641978511506172918=ASN1:NULL"
leaf p256-sha512 p256 $host -sha512
leaf p384-sha512 p384 $host -sha512
leaf p521-sha256 p521 $host -sha256
leaf pss-long-salt rsa3072 $host "${pss[@]}"
leaf pss-weak-key rsa1024 $host "${pss[@]}"
leaf sha1 rsa3072 $host -sha1
leaf by-ed448 ed448 $host
leaf server-only p256 "$host extendedKeyUsage=serverAuth"
leaf unknown-critical p256 "$host 1.2.3.4=critical,ASN1:NULL"

middle issuing p256 "$ca,pathlen:0 $signs certificatePolicies=critical,1.2.3.4"
middle server-ca p256 "$ca $signs extendedKeyUsage=serverAuth"
middle web-server p256 "$ca extendedKeyUsage=serverAuth"
middle constrained p256 "$ca $signs nameConstraints=critical,permitted;DNS:example.com"
middle explicit-policy p256 "$ca $signs policyConstraints=critical,requireExplicitPolicy:0"
middle too-deep issuing "$ca $signs"
middle ca-false p256 basicConstraints=CA:FALSE
middle ca-true-only p256 $ca
middle no-cert-sign p256 "$ca keyUsage=digitalSignature"
middle version-1 p256 ""
for name in issuing server-ca web-server constrained explicit-policy too-deep ca-false ca-true-only no-cert-sign version-1; do
  leaf "by-$name" $name $host
done
leaf version-1-by-issuing issuing ""
cp ca-true-only.crt "$here/ca-true-only.pem"

# Two more certificates for CN=issuing: with its previous key, and from a root that is not trusted.
ec previous
sign previous issuing p256 "$ca $signs"
cp issuing.key cross.key
sign cross issuing foreign "$ca $signs"
cp previous.crt "$here/issuing-previous-key.pem"
cp cross.crt "$here/issuing-cross-signed.pem"
