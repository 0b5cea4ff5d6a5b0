"""Prints keys, and tokens that PyJWT has signed with them, as one JSON object for JWTTests."""

import hashlib
import hmac
import json
import time
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.utils import base64url_encode

ISSUER = "https://login.example/"
SECRET = "0123456789abcdef" * 4
NOW = int(time.time())
KEYS: dict[str, Any] = {
    "RS256": rsa.generate_private_key(65537, 2048),
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}
NEXT_KEY = ec.generate_private_key(ec.SECP256R1())


def pem(key: Any) -> str:
    return str(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode())


def web_key(key: Any, algorithm: str, key_id: str) -> dict[str, Any]:
    """Omits `alg`, as some providers do."""
    return {**jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True), "kid": key_id}


def claims(**changes: Any) -> dict[str, Any]:
    usual = {"iss": ISSUER, "aud": "shop", "sub": "ann", "iat": NOW - 5, "exp": NOW + 900, "roles": ["buyer"]}
    return {name: value for name, value in {**usual, **changes}.items() if value is not None}


def sign(algorithm: str = "RS256", key: Any = None, kid: str | None = None, **changes: Any) -> str:
    return jwt.encode(claims(**changes), key or KEYS[algorithm], algorithm, {"kid": kid or algorithm})


def public_key_as_secret() -> str:
    """PyJWT refuses to sign this, so the signature of an HS256 token is replaced."""
    signed = sign("HS256", SECRET, kid="RS256").rpartition(".")[0]
    code = hmac.digest(pem(KEYS["RS256"]).encode(), signed.encode(), hashlib.sha256)
    return f"{signed}.{base64url_encode(code).decode()}"


def with_other_claims() -> str:
    header, _, signature = sign().split(".")
    return ".".join([header, sign(sub="bob").split(".")[1], signature])


accepted = {
    **{algorithm: sign(algorithm) for algorithm in KEYS},
    "HS256": sign("HS256", SECRET),
    "several audiences": sign(aud=["mail", "shop"]),
    "a fractional expiry": sign(exp=NOW + 3600.5),
    "no key ID": jwt.encode(claims(), KEYS["ES256"], "ES256"),
    "a clock that is slightly ahead": sign(iat=NOW + 20, nbf=NOW + 20),
}
# Each token, and a part of the expected error message.
rejected = {
    "expired": (sign(exp=NOW - 1), "expired"),
    "wrong audience": (sign(aud="mail"), "audience"),
    "no audience": (sign(aud=None), "aud"),
    "wrong issuer": (sign(iss=ISSUER + "other"), "issuer"),
    "alg none": (jwt.encode(claims(), "", "none"), "algorithm"),
    "public key as secret": (public_key_as_secret(), "signature"),
    "unpinned algorithm": (sign("PS256", KEYS["RS256"], kid="RS256"), "algorithm"),
    "changed claims": (with_other_claims(), "signature"),
    "no signature": (sign().rpartition(".")[0] + ".", "signature"),
    "another key under a known ID": (sign("ES256", NEXT_KEY), "signature"),
    "no expiry": (sign(exp=None), "exp"),
    "expiry in milliseconds": (sign(exp=NOW * 1000), "31 days"),
    "not yet valid": (sign(nbf=NOW + 3000), "not valid yet"),
    "no subject": (sign(sub=None), "sub"),
    "cluster scope": (sign(apus={"may": ["cluster"]}), "cluster"),
    "misspelt permission": (sign(apus={"key": ["ann"]}), "apus.key"),
    "null keys": (sign(apus={"keys": None}), "apus.keys"),
    "critical extension": (jwt.encode(claims(), SECRET, "HS256", {"crit": ["x"], "x": 1}), "crit"),
    "too long": (sign(padding="x" * 13000), "longer"),
    "logout token": (jwt.encode(claims(), SECRET, "HS256", {"typ": "logout+jwt"}), "logout+jwt"),
    "event without a type": (sign(events={"https://login.example/logout": {}}), "event"),
    "bound to a key": (sign(cnf={"jkt": "a"}), "cnf"),
}
special = {
    "next key": sign("ES256", NEXT_KEY, kid="next"),
    "replaced key": sign("ES256", kid="next"),
    "wildcard subject": sign(sub="*"),
    "no keys": sign(apus={"keys": []}),
    "one action": sign("HS256", SECRET, apus={"may": "call", "keys": "shared", "operations": ["action:who"]}),
    "no role": sign(roles=None),
    "PS256": sign("PS256", KEYS["RS256"]),
}
published = [web_key(key, algorithm, algorithm) for algorithm, key in KEYS.items()]
unusable = [{"kty": "oct", "k": "AAAA"}, {"kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kty": "future"}]
print(
    json.dumps(
        {
            "secret": SECRET,
            "keySet": json.dumps({"keys": unusable + published}),
            "nextKeySet": json.dumps({"keys": [web_key(NEXT_KEY, "ES256", "next")]}),
            "replacedKeySet": json.dumps({"keys": [web_key(KEYS["ES256"], "ES256", "next")]}),
            "publicKeys": {algorithm: pem(key) for algorithm, key in KEYS.items()},
            "accepted": accepted,
            "rejected": rejected,
            "special": special,
        }
    )
)
