"""Serves moto's S3 on loopback with the bucket `backups`, prints the port, and exits when stdin closes.

moto accepts any signature, so this program verifies each one with botocore. Listings have at most 50 entries
on a page. Below the prefix `flaky/`, every fifth request fails once with status 503. Below `full/`, manifests
cannot be written.
"""

import hashlib
import io
import itertools
import logging
import os
import re
import sys
import threading
from collections.abc import Iterable
from urllib.parse import parse_qsl, quote, urlsplit
from wsgiref.types import StartResponse, WSGIEnvironment

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

CREDENTIALS = Credentials("test-key", "test-secret")
os.environ.update(
    AWS_ACCESS_KEY_ID=CREDENTIALS.access_key,
    AWS_SECRET_ACCESS_KEY=CREDENTIALS.secret_key,
    AWS_EC2_METADATA_DISABLED="true",
    MOTO_S3_DEFAULT_MAX_KEYS="50",
)
moto = create_backend_app("s3")
moto_lock = threading.Lock()
flaky_requests = itertools.count()
failed_once: set[str] = set()


def is_signed(request: Request, body: bytes) -> bool:
    fields = re.fullmatch(
        r"AWS4-HMAC-SHA256 Credential=test-key/\d+/(.+)/s3/aws4_request, SignedHeaders=(.+), Signature=(.+)",
        request.headers.get("authorization", ""),
    )
    if not fields or request.headers["x-amz-content-sha256"] != hashlib.sha256(body).hexdigest():
        return False
    region, names, signature = fields.groups()
    signed = AWSRequest(
        request.method,
        f"http://{request.host}{quote(request.path, safe='/~')}",
        {name: request.headers[name] for name in names.split(";")},
        params=dict(parse_qsl(urlsplit(request.environ["RAW_URI"]).query, keep_blank_values=True)),
    )
    signed.context["timestamp"] = request.headers["x-amz-date"]
    auth = S3SigV4Auth(CREDENTIALS, "s3", region)
    expected: str = auth.signature(auth.string_to_sign(signed, auth.canonical_request(signed)), signed)
    return signature == expected


def rejection(request: Request, body: bytes) -> tuple[int, str] | None:
    if not is_signed(request, body):
        return 403, "SignatureDoesNotMatch"
    if request.method == "PUT" and re.fullmatch(r"/backups/full/.*\.json", request.path):
        return 403, "AccessDenied"
    name = f"{request.method} {request.path}"
    is_flaky = request.path.startswith("/backups/flaky/")
    if is_flaky and next(flaky_requests) % 5 == 0 and name not in failed_once:
        failed_once.add(name)
        return 503, "SlowDown"
    return None


def app(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
    request = Request(environ)
    body = request.get_data()
    environ["wsgi.input"] = io.BytesIO(body)
    with moto_lock:
        if error := rejection(request, body):
            return Response(f"<Error><Code>{error[1]}</Code></Error>", error[0])(environ, start_response)
        environ.pop("werkzeug.request", None)
        return moto(environ, start_response)


if __name__ == "__main__":
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    moto.test_client().put("/backups")
    server = make_server("127.0.0.1", 0, app, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.port, flush=True)
    sys.stdin.read()
    os._exit(0)
