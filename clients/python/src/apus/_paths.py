"""The escaped form of an actor's path, which survives proxies that decode and normalize paths."""

import re

_ACTOR_PATH: re.Pattern[str] = re.compile(r"(?P<root>/v2/actors/[^/]+)/(?P<rest>[^?]*)(?P<query>.*)")
# The escapes of control characters, of the space, and of `#%+,/;?\`.
_AT_RISK: re.Pattern[str] = re.compile(r"%([01].|2[035BCF]|3[BF]|5C|7F)")
_REMOVABLE_SEGMENTS: tuple[str, ...] = ("", "%2E", "%2E%2E")
_DELIMITERS: tuple[str, ...] = ("%2C", "%2F", "%5C", "%25", "%3F", "%23")


def escaped_path(path: str) -> str | None:
    """Returns the escaped form of a percent-encoded path, or `None` if the path is already safe."""
    parts = _ACTOR_PATH.fullmatch(path)
    if parts is None:
        return None
    segments = parts["rest"].split("/")
    if not any(segment in _REMOVABLE_SEGMENTS or _AT_RISK.search(segment) for segment in segments):
        return None
    escaped = [segment.replace("~", "%7E").replace("%", "~") or "~" for segment in segments]
    return f"{parts['root']}/~/escaped/{'/'.join(escaped)}{parts['query']}"


def probe_paths(path: str) -> list[str]:
    """Returns a path for each risk in an actor's path, to test the way to a node without the escaped form.

    An action's route rejects GET with status 405, whereas a changed path has too many key parts or another
    route.
    """
    parts = _ACTOR_PATH.fullmatch(path)
    assert parts, "only an actor's path has an escaped form"
    keys = [segment for segment in parts["rest"].split("/") if segment in _REMOVABLE_SEGMENTS]
    keys += [f"a{escape * 8}a" for escape in _DELIMITERS if escape in parts["rest"]]
    return [f"{parts['root']}/{key}/actions/a" for key in keys]
