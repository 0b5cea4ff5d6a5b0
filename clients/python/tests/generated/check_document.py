"""Validates openapi.json, and compares the responses to Schemathesis's requests with it."""

import json
import re
import sys
from pathlib import Path

import httpx
import openapi_spec_validator
import schemathesis
from hypothesis import HealthCheck, Phase, given, settings
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi import checks

URL, TOKEN, EXAMPLES = sys.argv[1:]
HEADERS = {"Authorization": f"Bearer {TOKEN}"}
CHECKS = [
    not_a_server_error,
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_schema_conformance,
]
# Random data rarely names an existing blob, message, schedule, step or lease, so these may never succeed.
MAY_BE_REJECTED = (
    "blob|load|class_stream|database|restore|image|cancel_message|purge|redeliver|rewind|schedule|job"
    "|missed_time"
)

document = json.loads(Path("openapi.json").read_text())
openapi_spec_validator.validate(document)
node = httpx.Client(base_url=f"{URL}/v2/actors", headers=HEADERS, timeout=120)


def create_actor(kind, key):
    node.put(f"/{kind}/{key}").raise_for_status()
    # Complete the workflow, unless the operation needs a run that still receives messages.
    if kind == "video" and "_send_" not in key:
        file = node.post(f"/video/{key}/blobs", content=b"film").json()
        node.post(f"/video/{key}/queues/uploads", json={"body": file}).raise_for_status()
        node.post(f"/video/{key}/queues/reviews", json={"body": True}).raise_for_status()
        node.post(f"/video/{key}/await").raise_for_status()


def check(operation, name):
    """Sends each request to a random actor and to one that exists. Returns the statuses."""
    kind = "class" if name.startswith("class") or name == "actor_call_internal" else "video"
    create_actor(kind, name)
    statuses = set()

    @given(operation.as_strategy())
    @settings(
        max_examples=int(EXAMPLES),
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    def send(case):
        # Prevent endless waits.
        if name.endswith("await_run"):
            case.query = {"timeoutMs": 0}
        elif name.endswith("stream"):
            case.query = {**(case.query or {}), "wait": "false"}
        elif "_send_" in name:
            case.body["timeoutMs"] = 0
        # Random data rarely has both an ID and a reason.
        if name == "actor_resolve_rollback":
            case.body = {"id": 1, "reason": "refunded"}
            case.media_type = "application/json"
        # Random text is not the name of an action.
        if name == "actor_call_internal":
            case.body = {"action": "clear", "reason": "a duplicate import"}
            case.media_type = "application/json"
        # Random text is not a query.
        if name == "actor_export_rows":
            case.body = {"sql": "SELECT 1"}
            case.media_type = "application/json"
        known = {"kind": kind, "key": name, "name": "progress", "queue": "uploads", "task": "caption"}
        for parameters in (
            case.path_parameters,
            {k: known.get(k, v) for k, v in case.path_parameters.items()},
        ):
            case.path_parameters = parameters
            response = case.call(URL, headers=HEADERS, timeout=120)
            case.validate_response(response, checks=CHECKS)
            statuses.add(response.status_code)

    send()
    return statuses


for result in schemathesis.openapi.from_dict(document).get_all_operations():
    operation = result.ok()
    name = operation.definition.raw["operationId"]
    # A subscription to an event never ends, and neither does a worker's stream.
    if "_follow_" not in name and name != "task_work":
        statuses = check(operation, name)
        assert min(statuses) < 300 or re.search(MAY_BE_REJECTED, name), (name, statuses)
