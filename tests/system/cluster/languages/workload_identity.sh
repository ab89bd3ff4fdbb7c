#!/usr/bin/env bash
# Issues a certificate as a workload identity system does, and replaces svid.pem in the current directory with it.
# It has a new key and an empty subject. The first call creates the root CA, trust-domain.pem.
#
# Arguments: the SPIFFE ID, the lifetime in seconds, the signer (root or intermediate), and the parts of the file in
# their order (chain and key).
set -euo pipefail
readonly id=$1 lifetime=$2 signer=$3
shift 3

mkdir -p workload-ca
cd workload-ca
: >index
cat >openssl.cnf <<END
[req]
distinguished_name = empty
[empty]
[signing]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
policy = empty
[authority]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectAltName = URI:spiffe://example.org
[workload]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature, keyEncipherment, keyAgreement
extendedKeyUsage = serverAuth, clientAuth
subjectAltName = critical, URI:$id
END

request() {
    openssl req -config openssl.cnf -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "$@"
}

if [[ ! -e root.pem ]]; then
    request -x509 -extensions authority -subj /O=root -keyout root.key -out root.pem
    request -x509 -extensions authority -subj /O=intermediate -keyout intermediate.key -out intermediate.pem \
        -CA root.pem -CAkey root.key
    cp root.pem ../trust-domain.pem
fi

request -subj / -keyout key -out request
openssl ca -config openssl.cnf -name signing -extensions workload -batch -notext -in request -out chain \
    -cert "$signer.pem" -keyfile "$signer.key" -enddate "$(date -u -d "$lifetime seconds" +%y%m%d%H%M%SZ)"
[[ $signer == root ]] || cat "$signer.pem" >>chain
cat "$@" >svid.pem
mv svid.pem ..
