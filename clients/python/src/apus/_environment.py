"""The defaults that clients and workers share with the `apus` command."""

import os
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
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
    return _token_file(path) if path and not text else text


def _token_file(path: str) -> Callable[[], str]:
    """Reads the file for each request, so that a rotated token takes effect."""
    file = Path(path).absolute()
    try:
        token = file.read_text(encoding="utf-8-sig")
    except (OSError, UnicodeError) as error:
        raise ValueError(f"cannot read APUS_ACCESS_TOKEN_FILE {path!r}: {error}") from error

    def current() -> str:
        nonlocal token
        # The file can be missing or empty while it is replaced, and a pipe can be read only once.
        with suppress(OSError, UnicodeError):
            if file.is_file():
                token = file.read_text(encoding="utf-8-sig").strip() or token
        return token

    return current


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
