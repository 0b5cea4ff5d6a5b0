"""Prints a JSON array for JWTKeyTests: every algorithm and key form, with tokens that PyJWT has signed."""

import base64
import json
import textwrap
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, padding, rsa, x25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from jwt.utils import base64url_decode, base64url_encode, raw_to_der_signature, to_base64url_uint

Case = dict[str, Any]
SECRET = "0123456789abcdef" * 4
CLAIMS = {"iss": "issuer", "aud": "shop", "sub": "ann", "exp": int(time.time()) + 3600}
RSA = rsa.generate_private_key(65537, 2048)
KEYS: dict[str, Any] = {
    **dict.fromkeys(["HS256", "HS384", "HS512"], SECRET),
    **dict.fromkeys(["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], RSA),
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "ES512": ec.generate_private_key(ec.SECP521R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}


def pem(key: Any, form: PublicFormat = PublicFormat.SubjectPublicKeyInfo) -> str:
    return str(key.public_key().public_bytes(Encoding.PEM, form).decode())


def pem_of(der: bytes) -> str:
    lines = textwrap.fill(base64.b64encode(der).decode(), 64)
    return f"-----BEGIN PUBLIC KEY-----\n{lines}\n-----END PUBLIC KEY-----\n"


def pss_pem() -> str:
    """Returns the RSA key with the type that `openssl genpkey -algorithm RSA-PSS` writes."""
    header = bytes.fromhex("30820120 300b06092a864886f70d01010a 0382010f00")
    return pem_of(header + RSA.public_key().public_bytes(Encoding.DER, PublicFormat.PKCS1))


def certificate(key: Any) -> str:
    name, now = x509.Name.from_rfc4514_string("CN=login"), datetime.now(UTC).replace(tzinfo=None)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now)
    return builder.sign(RSA, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def key_set(algorithm: str, key: Any = None, **changes: Any) -> str:
    key = key or KEYS[algorithm].public_key()
    members = {**jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True), **changes}
    return json.dumps({"keys": [{name: value for name, value in members.items() if value is not None}]})


def tokens(algorithm: str) -> dict[str, list[str]]:
    """Several tokens cover ECDSA numbers with a leading zero and with a high first bit."""
    key = KEYS[algorithm]
    valid = [jwt.encode({**CLAIMS, "jti": str(number)}, key, algorithm) for number in range(8)]
    signed, _, text = valid[0].rpartition(".")
    good = base64url_decode(text)
    wrong = [b"", good[:-1], good + b"\0", b"\0" + good, bytes(len(good))]
    wrong.append(base64url_decode(valid[1].rpartition(".")[2]))
    for other in KEYS:
        if other != algorithm:
            signer = jwt.get_algorithm_by_name(other)
            wrong.append(signer.sign(signed.encode(), signer.prepare_key(KEYS[other])))
    if algorithm.startswith("ES"):
        wrong.append(raw_to_der_signature(good, key.curve))
    if algorithm == "PS256":
        unsalted = padding.PSS(padding.MGF1(hashes.SHA256()), 0)
        wrong.append(RSA.sign(signed.encode(), unsalted, hashes.SHA256()))
    return {"valid": valid, "invalid": [f"{signed}.{base64url_encode(each).decode()}" for each in wrong]}


def usable(algorithm: str) -> Iterator[tuple[str, str, str]]:
    """Yields the name, form and text of each key."""
    key = KEYS[algorithm]
    if key is SECRET:
        yield "secret", "secret", SECRET
        return
    yield "PEM", "pem", pem(key)
    yield "CRLF", "pem", pem(key).replace("\n", "\r\n").strip()
    yield "web key", "set", key_set(algorithm)
    yield "web key with alg", "set", key_set(algorithm, alg=algorithm, use="sig", kid="a")
    yield "web key with private members", "set", key_set(algorithm, key)
    yield "certificate", "pem", certificate(key)
    chain = ["".join(certificate(key).splitlines()[1:-1])]
    yield "only x5c", "set", key_set(algorithm, x5c=chain, n=None, e=None, x=None, y=None)
    if algorithm == "EdDSA":
        yield "RFC 9864 name", "set", key_set(algorithm, alg="Ed25519")
    if key is RSA:
        yield "empty members", "set", key_set(algorithm, alg="", use="", crv="", x="")
        yield "PKCS #1", "pem", pem(key, PublicFormat.PKCS1)
        yield "RSA-PSS", "pem", pss_pem()
        yield "text before the key", "pem", "# The login service\n" + pem(key)
        modulus = base64.b64encode(RSA.public_key().public_numbers().n.to_bytes(257, "big")).decode()
        yield "padded base64 with a leading zero", "set", key_set(algorithm, n=modulus)
    if algorithm.startswith("ES"):
        yield "no curve", "set", key_set(algorithm, crv=None)


def unusable(algorithm: str) -> Iterator[tuple[str, str, str]]:
    key = KEYS[algorithm]
    if key is SECRET:
        return
    yield "private key", "pem", key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    yield "two keys", "pem", pem(key) * 2
    yield "encryption key", "set", key_set(algorithm, key_ops=["encrypt"])
    yield "empty block", "pem", pem_of(b"")
    for name, value in {"use": "enc", "alg": "RSA-OAEP", "kty": "oct", "crv": "X25519", "kid": 7}.items():
        yield f"{name} {value}", "set", key_set(algorithm, **{name: value})
    for other in ["RS256", "ES256", "ES384", "ES512", "EdDSA"]:
        if KEYS[other] is not key:
            yield f"{other} PEM", "pem", pem(KEYS[other])
            yield f"{other} web key", "set", key_set(other)
    if algorithm == "RS256":
        yield "1,024 bits", "pem", pem(rsa.generate_private_key(65537, 1024))
        private = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        yield "PKCS #1 private key", "pem", private.decode()
        for name, numbers in {
            "e": [0, 1, 65536, 2**33 + 1],
            "n": [2**2046 + 1, 2**2047, 2**8192 + 1],
        }.items():
            for number in numbers:
                text = key_set(algorithm, **{name: to_base64url_uint(number).decode()})
                yield f"{name} of {number.bit_length()} bits", "set", text
    if algorithm == "ES256":
        yield "secp256k1", "pem", pem(ec.generate_private_key(ec.SECP256K1()))
        yield "point off the curve", "set", key_set(algorithm, y="A" * 43)
        infinity = bytes.fromhex("3019 3013 06072a8648ce3d0201 06082a8648ce3d030107 03020000")
        yield "point at infinity", "pem", pem_of(infinity)
    if algorithm == "EdDSA":
        yield "Ed448", "pem", pem(ed448.Ed448PrivateKey.generate())
        yield "X25519", "pem", pem(x25519.X25519PrivateKey.generate())
        yield "short key", "set", key_set(algorithm, x="AAAA")
        yield "no curve", "set", key_set(algorithm, crv=None)


def case(algorithm: str) -> Case:
    keys = {
        group.__name__: [{"name": name, "form": form, "text": text} for name, form, text in group(algorithm)]
        for group in (usable, unusable)
    }
    return {"algorithm": algorithm, **keys, **tokens(algorithm)}


print(json.dumps([case(algorithm) for algorithm in KEYS]))
