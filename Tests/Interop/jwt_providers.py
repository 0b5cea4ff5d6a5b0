"""Prints a mock of each identity provider in the manual's table, as a JSON array for JWTProviderTests."""

import json
import re
import time
import uuid
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

KEYS: dict[str, Any] = {
    "RS256": rsa.generate_private_key(65537, 2048),
    "ES256": ec.generate_private_key(ec.SECP256R1()),
}
# The `iss` claim and the other characteristic claims of each provider.
CLAIMS: dict[str, tuple[str, dict[str, Any]]] = {
    "Apple": ("https://appleid.apple.com", {"aud": "SERVICES_ID", "nonce_supported": True}),
    "Auth0": ("https://DOMAIN/", {"aud": ["API_IDENTIFIER", "https://DOMAIN/userinfo"], "client_id": "app"}),
    "Clerk": ("https://FRONTEND_API", {"azp": "https://APP_HOST", "fva": [7, -1], "o": {"id": "org"}}),
    "Cognito": (
        "https://cognito-idp.REGION.amazonaws.com/POOL_ID",
        {"client_id": "CLIENT_ID", "token_use": "access"},
    ),
    "Entra": (
        "https://login.microsoftonline.com/TENANT_ID/v2.0",
        {"aud": "API_CLIENT_ID", "groups": [str(uuid.uuid4()) for _ in range(200)]},
    ),
    "Firebase": ("https://securetoken.google.com/PROJECT_ID", {"aud": "PROJECT_ID", "firebase": {}}),
    "Google": ("accounts.google.com", {"aud": "CLIENT_ID", "azp": "android"}),
    "Keycloak": ("https://HOST/realms/REALM", {"aud": "account", "azp": "CLIENT_ID", "typ": "Bearer"}),
    "Supabase": ("https://PROJECT.supabase.co/auth/v1", {"aud": "authenticated", "is_anonymous": False}),
}
TYPES: dict[str, str | None] = {"Apple": None, "Auth0": "at+jwt", "Cognito": None}


def provider(name: str, options: str) -> dict[str, Any]:
    issuer, own = CLAIMS[name]
    algorithm = "ES256" if name == "Supabase" else "RS256"
    key = jwt.get_algorithm_by_name(algorithm).to_jwk(KEYS[algorithm].public_key(), as_dict=True)
    base = issuer.rstrip("/") + "/.well-known"
    location = "https://www.googleapis.com/oauth2/v3/certs" if name == "Google" else f"{base}/jwks.json"

    def sign(**changes: Any) -> str:
        claims = {"iss": issuer, "sub": "ann", "exp": int(time.time()) + 3600, **own, **changes}
        return jwt.encode(claims, KEYS[algorithm], algorithm, {"kid": name, "typ": TYPES.get(name, "JWT")})

    return {
        "name": name,
        "options": options.split(),
        "documents": {
            f"{base}/openid-configuration": json.dumps({"issuer": issuer, "jwks_uri": location}),
            location: json.dumps({"keys": [{**key, "kid": name}]}),
        },
        "token": sign(),
        "foreign": [
            sign(iss=issuer + "2"),
            sign(aud="other", azp="other", client_id="other"),
            sign(sts="pending"),
        ],
    }


manual = (Path(__file__).parents[2] / "docs/operating/jwt.md").read_text()
print(json.dumps([provider(*row) for row in re.findall(r"^\| (\w+) \| `(--.*?)`", manual, re.MULTILINE)]))
