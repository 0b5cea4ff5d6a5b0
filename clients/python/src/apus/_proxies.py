"""Chooses the forward proxy for a server from `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`."""

from ipaddress import ip_address, ip_network
from urllib.request import getproxies, proxy_bypass

import httpx

# A proxy on another machine would connect to its own loopback interface.
_ALWAYS_DIRECT: tuple[str, ...] = ("localhost", "127.0.0.0/8", "::1", "0.0.0.0")


class Proxies:
    """The proxy settings at the time when a client was created."""

    def __init__(self) -> None:
        self._settings: dict[str, str] = getproxies()

    def choose(self, url: httpx.URL) -> str | None:
        """Returns the URL of the proxy, or `None` for a direct connection."""
        proxy = self._settings.get(url.scheme) or self._settings.get("all")
        if not proxy:
            return None
        listed = self._settings.get("no", "").lower().replace(",", " ").split()
        if any(_matches(entry, url) for entry in (*_ALWAYS_DIRECT, *listed)):
            return None
        # macOS and Windows also have exceptions in their system settings.
        if not listed and proxy_bypass(url.host):
            return None
        return proxy if "://" in proxy else f"http://{proxy}"

    def describe(self, url: str) -> str:
        """Names a server and its proxy for an error message, without the proxy's password."""
        proxy = self.choose(httpx.URL(url))
        if proxy is None:
            return url
        scheme, _, authority = proxy.partition("://")
        return f"{url} through the proxy {scheme}://{authority.rpartition('@')[2]}"


def port_of(url: httpx.URL) -> int:
    return url.port or (443 if url.scheme == "https" else 80)


def _matches(entry: str, url: httpx.URL) -> bool:
    """An entry is `*`, a domain, an address or a network, with an optional scheme and port."""
    pattern = entry.removeprefix(f"{url.scheme}://").removeprefix("all://").rstrip("/")
    is_bare_ipv6 = pattern.count(":") > 1 and not pattern.startswith("[")
    if not is_bare_ipv6:
        pattern = pattern.removesuffix(f":{port_of(url)}")
    try:
        return ip_address(url.host) in ip_network(pattern.strip("[]"), strict=False)
    except ValueError:
        domain = pattern.lstrip("*.")
        return pattern == "*" or f".{url.host}".endswith(f".{domain}")
