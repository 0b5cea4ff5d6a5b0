"""The blob routes under a lease, as a worker in any language uses them."""

import json
import uuid

from servers import Node

import apus

CHUNK: bytes = bytes(256 << 10)


def test_a_lease_opens_only_the_blobs_of_its_job_while_it_runs(node: Node, client: apus.Client) -> None:
    task = uuid.uuid4().hex
    files = client.actor("remoteFiles", task).blobs
    given = files.store(b"given")
    foreign = files.store(b"foreign")
    run = client.actor("remoteJob", task)
    run.create({"task": task, "input": given})
    actor = f"/v2/actors/remoteJob/{task}"
    own, other = (node.post("/access", {"may": ["work"], "tasks": [name]})["token"] for name in (task, "x"))
    with node.http.stream("POST", f"/v2/actors/apus-task/{task}/work", json={"worker": "w"}) as offers:
        lease = next(json.loads(line[5:])["lease"] for line in offers.iter_lines() if "offer" in line)

    def status(path: str, body: bytes | None = None, token: str = own, **query: object) -> int:
        method = "GET" if body is None else "POST"
        headers = {"Authorization": f"Bearer {token}"}
        parameters = {"lease": lease} | query
        return node.http.request(method, path, params=parameters, headers=headers, content=body).status_code

    upload = f"{actor}/blobs"
    download = f"{actor}/blobs/{given.id}"
    assert (status(download), status(upload, b"early")) == (409, 409)
    node.post(f"{actor}/job/start", {"lease": lease, "declineSuspect": True})
    assert (status(download), status(upload, CHUNK * 5)) == (200, 201)
    assert (status(download, token=other), status(upload, b"x", token=other)) == (403, 403)
    assert (status(download, lease="x"), status(upload, b"x", lease="x")) == (400, 400)
    assert status(f"{actor}/blobs/{foreign.id}") == 404
    assert status(f"/v2/actors/remoteFiles/{task}/blobs/{foreign.id}") == 409

    blob_id = uuid.uuid4().hex
    assert status(upload, b"no ID", offset=0) == 400
    assert status(upload, b"a partial chunk", id=blob_id) == 400
    assert status(upload, CHUNK * 5, id=blob_id, size=len(CHUNK) * 4) == 400
    assert [status(upload, CHUNK, id=blob_id) for _ in range(2)] == [200, 200]
    assert status(upload, b"!", id=blob_id, offset=len(CHUNK), size=len(CHUNK) + 1) == 201
    assert list(run.blobs.list()) == []

    node.post(f"{actor}/job/finish", {"lease": lease, "output": None})
    assert sorted(blob.size for blob in run.blobs.list()) == [len(CHUNK) + 1, len(CHUNK) * 5]
    assert (status(download), status(upload, b"late")) == (409, 409)
