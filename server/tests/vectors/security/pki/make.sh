#!/usr/bin/env bash
# Writes the certificates and stores that cases.txt names, with OpenSSL, keytool and Bouncy Castle.
# Usage: make.sh BCPROV_JAR (org.bouncycastle:bcprov-jdk18on). Needs OpenSSL 3.0 or 3.1: later releases write no version 1.
set -euo pipefail
bouncy=(-providerpath "$(realpath "$1")" -providerclass org.bouncycastle.jce.provider.BouncyCastleProvider)
out=$(realpath "$(dirname "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir clients keys lists trust
printf '%s\n' '[ca]' default_ca=d '[d]' database=index new_certs_dir=. rand_serial=yes unique_subject=no policy=p \
    default_md=default '[p]' >ca.cnf
touch index

CA=$'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign'
LEAF=basicConstraints=CA:FALSE
HOST=subjectAltName=DNS:localhost
POLICY=1.3.6.1.4.1.32473
EXPIRED=(-enddate 250201000000Z)
PASS=pass:testpass

# key NAME TYPE
key() {
    case $2 in
        P-*) openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" ;;
        RSA*) openssl genpkey -quiet -algorithm "${2%:*}" -pkeyopt "rsa_keygen_bits:${2#*:}" ;;
        *) openssl genpkey -algorithm "$2" ;;
    esac >"$1.key"
}

# sign NAME ISSUER EXTENSIONS [OPTION...]: writes NAME.crt. Without extensions it has version 1. SUBJECT overrides the subject.
sign() {
    local name=$1 issuer=$2 extensions=$3
    shift 3
    [[ -e $name.key ]] || key "$name" P-256
    openssl req -new -key "$name.key" -subj "${SUBJECT:-/CN=$name}" -out request
    printf '%s\n' "$extensions" >extensions
    [[ -z $extensions ]] || set -- -extfile extensions "$@"
    if [[ $issuer == "$name" ]]; then set -- -selfsign "$@"; else set -- -cert "$issuer.crt" "$@"; fi
    openssl ca -batch -notext -preserveDN -config ca.cnf -keyfile "$issuer.key" -in request -out "$name.crt" \
        -startdate 250101000000Z -enddate 20550101000000Z "$@" 2>log || { cat log; exit 1; }
    cp "$name.crt" "$name.chain"
    [[ $issuer == "$name" || -e $issuer.root ]] || cat "$issuer.chain" >>"$name.chain"
}

# root NAME EXTENSIONS [OPTION...]: a self-signed certificate in trust/all.pem.
root() {
    sign "$1" "$1" "${@:2}"
    touch "$1.root"
    cat "$1.crt" >>trust/all.pem
}

client() {
    sign "$@"
    cat "$1.key" "$1.chain" >"clients/$1.pem"
}

pin() { cat "$1.crt" >>trust/all.pem; }

# under NAME EXTENSIONS_OF_ITS_CA [EXTENSIONS]: a client below an intermediate CA of its own.
under() {
    sign "$1-ca" ca "$2"
    client "$1" "$1-ca" "${3:-$LEAF}"
}

keytool() { command keytool -J-XX:TieredStopAtLevel=1 -noprompt "$@" 2>log || { cat log; exit 1; }; }

# Leaves.
root ca "$CA"
client plain ca "$LEAF"
client version-1 ca ''
client ca-true ca basicConstraints=CA:TRUE
client expired ca "$LEAF" "${EXPIRED[@]}"
client not-yet-valid ca "$LEAF" -startdate 20540101000000Z
client any-purpose ca extendedKeyUsage=anyExtendedKeyUsage
client client-purpose ca extendedKeyUsage=critical,clientAuth
client server-purpose ca extendedKeyUsage=serverAuth
client no-signing ca keyUsage=keyEncipherment
client netscape-server ca nsCertType=server
client unknown-extension ca "$POLICY.9=DER:0500"
client unknown-critical ca "$POLICY.9=critical,DER:0500"
client critical-policy ca "certificatePolicies=critical,$POLICY.1"
client critical-qualifier ca $'certificatePolicies=critical,@p\n[p]\nCPS=https://example.test\n'"policyIdentifier=$POLICY.1"
SUBJECT=/ client only-alternative-name ca subjectAltName=critical,DNS:client.example.test
client self-signed self-signed "$LEAF"

# Signature algorithms and keys.
for type in P-384 P-521 RSA:1024 RSA:2048 RSA:5120 RSA-PSS:2048 ED25519 ED448; do
    name=${type,,}
    name=${name/:/-}
    key "$name" "$type"
    client "$name" ca "$HOST"
    cp "$name.key" "$name-ca.key"
    root "$name-ca" "$CA"
    client "by-$name" "$name-ca" "$LEAF"
done
for hash in md5 sha1 sha224 sha512 sha3-256; do client "rsa-$hash" rsa-2048-ca "$LEAF" -md "$hash"; done
for hash in sha1 sha512; do client "ecdsa-$hash" ca "$LEAF" -md "$hash"; done
client p-384-sha512 p-384-ca "$LEAF" -md sha512
client p-521-sha1 p-521-ca "$LEAF" -md sha1
for salt in digest max; do
    client "pss-salt-$salt" rsa-2048-ca "$LEAF" -sigopt rsa_padding_mode:pss -sigopt "rsa_pss_saltlen:$salt"
done
key rsa-768-ca RSA:768
root rsa-768-ca "$CA"
client by-rsa-768 rsa-768-ca "$LEAF"
SUBJECT=/CN=ca sign impostor impostor "$CA"
client by-impostor impostor "$LEAF"
key forger RSA:2048
SUBJECT=/CN=rsa-2048-ca sign forger forger "$CA"
client forged-pss forger "$LEAF" -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
key p-521-forger P-521
SUBJECT=/CN=p-521-ca sign p-521-forger p-521-forger "$CA"
client forged-p-521 p-521-forger "$LEAF"

# Trust anchors.
root version-1-ca ''
root expired-ca "$CA" "${EXPIRED[@]}"
root unmarked-ca "$HOST"
root no-cert-sign-ca $'basicConstraints=CA:TRUE\nkeyUsage=digitalSignature'
root constrained-ca "$CA"$'\nnameConstraints=critical,permitted;DNS:example.test'
for name in version-1 expired unmarked no-cert-sign constrained; do client "by-$name-root" "$name-ca" "$HOST"; done
sign elsewhere elsewhere "$CA"
touch elsewhere.root
client pinned elsewhere "$LEAF" && pin pinned
client pinned-expired elsewhere "$LEAF" "${EXPIRED[@]}" && pin pinned-expired
client pinned-server elsewhere extendedKeyUsage=serverAuth && pin pinned-server
client by-pinned pinned "$LEAF"
client sibling-of-pinned elsewhere "$LEAF"
sign trusted-intermediate elsewhere "$CA" && pin trusted-intermediate
client by-trusted-intermediate trusted-intermediate "$LEAF"
cp ca.key upper.key
SUBJECT=/CN=CA sign upper upper "$CA"
touch upper.root
client issuer-in-upper-case upper "$LEAF"

# Intermediate CAs.
under intermediate "$CA"
under by-leaf "$LEAF"
client by-version-1 version-1 "$LEAF"
under no-cert-sign $'basicConstraints=CA:TRUE\nkeyUsage=digitalSignature'
under ca-for-servers "$CA"$'\nextendedKeyUsage=serverAuth'
under ca-unknown-critical "$CA"$'\n'"$POLICY.9=critical,DER:0500"
sign old-intermediate ca "$CA" "${EXPIRED[@]}"
client expired-intermediate old-intermediate "$LEAF"
under path-length-0 basicConstraints=CA:TRUE,pathlen:0
sign too-deep path-length-0-ca "$CA"
client path-too-long too-deep "$LEAF"
sign second intermediate-ca "$CA"
sign unordered second "$LEAF"
cat unordered.key unordered.crt ca.crt intermediate-ca.crt elsewhere.crt second.crt >clients/unordered.pem
cat intermediate.key intermediate.crt >clients/missing-intermediate.pem

# Name constraints and policies.
sign names ca "$CA"'
nameConstraints=critical,permitted;DNS:example.test,excluded;DNS:bad.example.test,permitted;IP:10.0.0.0/255.0.0.0,permitted;email:example.test,permitted;URI:.example.test'
named() { client "$1" names "subjectAltName=$2"; }
named names-permitted DNS:a.example.test,IP:10.1.2.3,email:a@example.test,URI:spiffe://a.example.test/b
named dns-outside DNS:notexample.test
named dns-excluded DNS:a.bad.example.test
named ip-outside DNS:example.test,IP:11.1.2.3
named email-outside DNS:example.test,email:a@other.test
named uri-outside DNS:example.test,URI:spiffe://other.test/b
client common-name-outside names "$LEAF"
sign directory ca "$CA"$'\nnameConstraints=critical,permitted;dirName:d\n[d]\nO=Ours'
SUBJECT=/O=Ours/CN=a client directory-permitted directory "$LEAF"
SUBJECT=/O=Theirs/CN=a client directory-outside directory "$LEAF"
REQUIRED="$CA"$'\n'"certificatePolicies=$POLICY.1"$'\npolicyConstraints=critical,requireExplicitPolicy:0'
under policy-present "$REQUIRED" "certificatePolicies=$POLICY.1"
under policy-missing "$REQUIRED" "certificatePolicies=$POLICY.2"
under policy-mapped "$REQUIRED"$'\n'"policyMappings=critical,$POLICY.1:$POLICY.2" "certificatePolicies=$POLICY.2"
under any-policy "$REQUIRED" certificatePolicies=2.5.29.32.0
under any-policy-inhibited "$REQUIRED"$'\ninhibitAnyPolicy=critical,0' certificatePolicies=2.5.29.32.0

# Values that the library cannot read as they are, and names that only a subject has.
sign unusual unusual "$CA"
touch unusual.root
cp unusual.crt trust/unusual.pem
sign long-path-ca unusual basicConstraints=critical,CA:TRUE,pathlen:1000
client long-path long-path-ca "$LEAF"
client before-1970 unusual "$LEAF" -startdate 691231160000Z
sign excluding unusual "$CA"$'\nnameConstraints=critical,excluded;DNS:b.test,excluded;email:b.test'
SUBJECT=/CN=app.1 client numbered-name excluding "$LEAF"
SUBJECT=/CN=a/emailAddress=a@b.test client email-in-subject excluding "$LEAF"

# Malformed constraints, and names that try to escape a constraint.
sign strict strict "$CA,cRLSign"
touch strict.root
cp strict.crt trust/strict.pem
# der TAG HEX...: a short DER value in hexadecimal.
der() {
    local content
    content=$(printf %s "${@:2}")
    printf '%s%02x%s' "$1" $((${#content} / 2)) "$content"
}
hex() { printf %b "$1" | od -An -v -tx1 | tr -d ' \n'; }
dns() { der 30 "$(der 82 "$(hex "$1")")" "${2:-}"; }
# constrained NAME CONSTRAINTS [ALTERNATIVE_NAME]
constrained() {
    SUBJECT='' sign "$1-ca" strict "$CA"$'\n'"nameConstraints=critical,$2"
    client "$1" "$1-ca" "subjectAltName=${3:-DNS:b.test}"
}
encoded() { constrained "$1" "DER:$(der 30 "$2")${3:-}"; }
encoded minimum-0 "$(der a0 "$(dns b.test 800100)")"
encoded minimum-1 "$(der a0 "$(dns b.test 800101)")"
encoded maximum "$(der a0 "$(dns b.test 810101)")"
encoded empty-permitted "a000$(der a1 "$(dns b.test)")"
encoded swapped-lists "$(der a1 "$(dns c.test)")$(der a0 "$(dns a.test)")"
encoded explicit-tag "$(der a0 "$(der 30 "$(dns a.test)")")"
encoded latin-1 "$(der a0 "$(dns 'm\xfc.test')")"
encoded two-values "$(der a1 "$(dns c.test)")" "$(der 30 "$(der a1 "$(dns b.test)")")"
constrained ip-without-mask "DER:$(der 30 "$(der a1 "$(der 30 87040a000001)")")" IP:10.0.0.1
constrained uri-without-host 'excluded;URI:b.test' URI:file:///etc
SUBJECT=$'/O=Ops\t/CN=a' constrained trailing-tab $'excluded;dirName:d\n[d]\nO=Ops'
client other-key-id strict authorityKeyIdentifier=DER:300480020102
client wildcard-last strict 'subjectAltName=DNS:zk1.b.*,DNS:zk*.a.test'

# Revocation lists of that CA.
POINT=$'crlDistributionPoints=p\n[p]\nfullname=URI:http://ca.test/1.crl'
client all-reasons strict "$POINT"
client some-reasons strict "$POINT"$'\nreasons=keyCompromise'
client revoked strict "$POINT"
printf '%s\n' '[point]' issuingDistributionPoint=critical,fullname:URI:http://ca.test/1.crl \
    '[swapped]' 2.5.29.28=critical,DER:30068401ff8101ff '[empty]' >>ca.cnf
as_strict=(openssl ca -config ca.cnf -cert strict.crt -keyfile strict.key)
"${as_strict[@]}" -revoke revoked.crt -crl_reason keyCompromise
for list in complete:empty point:point swapped-fields:swapped; do
    "${as_strict[@]}" -gencrl -crlexts "${list#*:}" -crl_lastupdate 250101000000Z -crl_nextupdate 20550101000000Z |
        openssl crl -outform DER -out "lists/${list%:*}.crl"
done
# OpenSSL always writes nextUpdate, so this list is assembled here. Its signature is never checked.
algorithm=$(der 30 06082a8648ce3d040302)
issuer=$(der 30 "$(der 31 "$(der 30 0603550403 "$(der 0c "$(hex strict)")")")")
list=$(der 30 "$(der 30 "$algorithm" "$issuer" "$(der 17 "$(hex 250101000000Z)")")" "$algorithm" 030100)
openssl asn1parse -noout -genstr "FORMAT:HEX,IMPLICIT:16U,OCTETSTRING:${list:4}" -out list.der
{ printf '\x30' && tail -c +2 list.der; } >lists/no-next-update.crl

# Key stores.
sign server ca "$HOST"
cat server.key server.crt >keys/server.pem
export_server() { openssl pkcs12 -export -inkey server.key -in server.crt -certfile ca.crt -passout $PASS "$@"; }
export_server -out keys/openssl.p12
export_server -legacy -out keys/openssl-legacy.p12
export_server -keypbe NONE -certpbe NONE -macalg sha512 -out keys/openssl-unencrypted.p12
export_server -legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC2-128 -out keys/openssl-rc4.p12
export_server -passout pass: -out keys/no-password.p12
encrypt() { openssl pkcs8 -topk8 -provider legacy -provider default -in server.key -passout $PASS "$@" | cat - server.crt; }
encrypt -v1 PBE-MD5-DES >keys/encrypted-md5-des.pem
encrypt -v2 des3 -v2prf hmacWithSHA1 >keys/encrypted-pbes2-3des.pem
cat server.key plain.crt >keys/mismatch.pem
cat server.key server.crt plain.key plain.crt >keys/two-keys.pem
cat rsa-768-ca.key rsa-768-ca.crt >keys/rsa-768.pem
generate() {
    keytool -genkeypair -keystore "keys/$1" -storetype "$2" -alias "$3" -dname "CN=$3" -storepass testpass -keypass testpass \
        -startdate 2025/01/01 -validity 10950 -keyalg "${@:4}"
}
generate keytool-p-256.p12 PKCS12 server EC -groupname secp256r1
generate keytool-p-384.jks JKS server EC -groupname secp384r1
generate keytool-p-521.p12 PKCS12 server EC -groupname secp521r1
generate keytool-ed25519.p12 PKCS12 server Ed25519
generate keytool-pss.p12 PKCS12 server RSASSA-PSS -keysize 2048
for store in three-keys.p12:PKCS12 three-keys.jks:JKS; do
    generate "${store%:*}" "${store#*:}" a-expired EC -validity 30
    generate "${store%:*}" "${store#*:}" b-client EC -ext eku=clientAuth
    generate "${store%:*}" "${store#*:}" server EC -ext eku=serverAuth
done
convert() {
    keytool -importkeystore -srckeystore keys/openssl.p12 -srcstorepass testpass -deststorepass testpass \
        -destkeystore "keys/$1" -deststoretype "${@:2}"
}
convert bouncy-castle.p12 PKCS12 -destprovidername BC "${bouncy[@]}"
convert store.bcfks BCFKS -destprovidername BC "${bouncy[@]}"
convert store.jceks JCEKS
convert other-key-password.jks JKS -srcalias 1 -destkeypass otherpass

# Trust stores.
trust() { keytool -importcert -keystore "trust/$1" -storepass testpass -alias "$2" -file "$2.crt"; }
cp keys/openssl.p12 trust/key-and-pinned.p12
trust key-and-pinned.p12 pinned
cp keys/other-key-password.jks trust/key-and-pinned.jks
trust key-and-pinned.jks pinned
trust same-subject.p12 ca
trust same-subject.p12 impostor
cat ca.crt impostor.crt >trust/same-subject.pem
openssl pkcs12 -export -nokeys -in trust/same-subject.pem -passout $PASS -out trust/same-subject-openssl.p12
openssl x509 -in ca.crt -addtrust clientAuth -out trust/openssl-trusted.pem
openssl x509 -in ca.crt -outform DER -out trust/ca.der

rm -rf "$out/clients" "$out/keys" "$out/lists" "$out/trust"
chmod -R a+r clients keys lists trust
cp -R clients keys lists trust "$out"
