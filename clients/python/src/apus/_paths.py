"""The escaped form of an actor's path, which survives proxies that decode and normalize paths."""

import re

_ACTOR_PATH: re.Pattern[str] = re.compile(r"(?P<root>/v2/actors/[^/]+)/(?P<rest>[^?]*)(?P<query>.*)")
# The escapes of control characters, of the space, and of `#%+,/;?\`.
_AT_RISK: re.Pattern[str] = re.compile(r"%([01].|2[035BCF]|3[BF]|5C|7F)")
_REMOVABLE_SEGMENTS: tuple[str, ...] = ("", "%2E", "%2E%2E")


def escaped_path(path: str) -> str:
    """Returns the escaped form of a percent-encoded path. A path that is already safe is unchanged."""
    parts = _ACTOR_PATH.fullmatch(path)
    if parts is None:
        return path
    segments = parts["rest"].split("/")
    if not any(segment in _REMOVABLE_SEGMENTS or _AT_RISK.search(segment) for segment in segments):
        return path
    escaped = [segment.replace("~", "%7E").replace("%", "~") or "~" for segment in segments]
    return f"{parts['root']}/~/escaped/{'/'.join(escaped)}{parts['query']}"
