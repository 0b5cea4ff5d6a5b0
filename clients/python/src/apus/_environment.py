"""The defaults that clients and workers share with the `apus` command."""

import os
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path

from ._routing import Router

LOCAL_NODE: str = "http://127.0.0.1:7420"


def router_for(nodes: str | Sequence[str] | None, *, follows_map: bool) -> Router:
    if nodes is not None:
        return Router(nodes, follows_map=follows_map)
    try:
        return Router(os.environ.get("APUS_NODE") or LOCAL_NODE, follows_map=follows_map)
    except ValueError as error:
        raise ValueError(f"APUS_NODE: {error}") from None


def token_or_default(token: str | Callable[[], str] | None) -> str | Callable[[], str]:
    if token is not None:
        return token
    text, path = os.environ.get("APUS_ACCESS_TOKEN", ""), os.environ.get("APUS_ACCESS_TOKEN_FILE")
    try:
        return Path(path).read_text(encoding="utf-8-sig") if path and not text else text
    except (OSError, UnicodeError) as error:
        raise ValueError(f"cannot read APUS_ACCESS_TOKEN_FILE {path!r}: {error}") from error


def tls_or_default(tls: ssl.SSLContext | None) -> ssl.SSLContext | None:
    if tls or not (path := os.environ.get("APUS_CA_FILE")):
        return tls
    try:
        return without_strict_checks(ssl.create_default_context(cafile=path))
    except OSError as error:
        raise ValueError(f"cannot read APUS_CA_FILE {path!r}: {error}") from error


def without_strict_checks(tls: ssl.SSLContext) -> ssl.SSLContext:
    """Since Python 3.13, the default rejects an authority without a key usage, which the command accepts."""
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return tls
