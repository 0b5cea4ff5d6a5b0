"""The drills for damaged, outdated and diverging copies of a partition."""

import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

from drill import KEYS, Drill, increment, scrape
from soak import Failure, Node, free_ports, wait_for

PAGE_BYTES: int = 4096
# The load does not change this counter, so a search for its count finds its page.
MARKER_KEY: str = "marker"
MARKER_COUNT: int = 1_234_567


def begin_with_one_partition(drill: Drill, replicas: int) -> tuple[Node, Node]:
    """Starts the cluster and its load, and returns the partition's owner and another node."""
    drill.partitions = 1
    drill.begin(f"--replication-factor {replicas}")
    increment(drill.nodes[0], MARKER_KEY, MARKER_COUNT)
    owner_id = drill.nodes[0].request("GET", "/cluster/partitions")[1]["partitions"][0]["owner"]
    return drill.nodes[owner_id - 1], drill.nodes[owner_id % 3]


def state_store(node: Node) -> Path:
    """Returns the state store that contains the marker."""
    files = node.directory.glob("parts/*/state.db*")
    [folder] = {file.parent for file in files if MARKER_KEY.encode() in file.read_bytes()}
    return folder / "state.db"


def stop_and_read(node: Node) -> bytearray:
    """Stops a node, and returns its state store with all changes of the write-ahead log."""
    node.stop()
    with closing(sqlite3.connect(state_store(node))) as database:
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return bytearray(state_store(node).read_bytes())


def stop_and_damage(node: Node) -> None:
    content = stop_and_read(node)
    content[content.index(b":%d" % MARKER_COUNT) + 1] ^= 4
    state_store(node).write_bytes(content)


def read_count(node: Node, key: str) -> int:
    wait_for(f"the counter {key}", lambda: increment(node, key, 0) is not None)
    return int(node.request("GET", f"/actors/counter/{key}")[1]["state"]["count"])


def expect_count(node: Node, key: str, expected: int) -> None:
    if (count := read_count(node, key)) != expected:
        raise Failure(f"the counter {key} is {count} instead of {expected}")


def await_gauge(drill: Drill, name: str, expected: int) -> None:
    """Waits until the highest value of all nodes is the expected one."""
    wait_for(
        f"{name} to be {expected}",
        lambda: max(int(scrape(node).get(name, 0)) for node in drill.nodes) == expected,
    )


def read_set_aside_copy(drill: Drill, node: Node) -> dict[str, int]:
    """Salvages a node's only set-aside copy, and reads its counters in a separate cluster."""
    [folder] = node.directory.glob("set-aside/*")
    separate = Node(node.programs, drill.folder / "separate", free_ports())
    drill.follow("Salvage a single node", OLD=str(folder), DATA=str(separate.directory))
    separate.start()
    try:
        drill.shell("deploy/cluster-init --replication-factor 1 $NODES", NODES=separate.url)
        return {key: read_count(separate, key) for key in [*KEYS, MARKER_KEY]}
    finally:
        separate.kill()


def remove_set_aside_copies(drill: Drill) -> None:
    for node in drill.nodes:
        for folder in list(node.directory.glob("set-aside/*")):
            shutil.rmtree(folder)
    await_gauge(drill, "apus_replicas_set_aside", 0)


def repair_partition(drill: Drill) -> None:
    owner, _ = begin_with_one_partition(drill, replicas=3)
    stop_and_damage(owner)
    drill.begin_recovery()
    drill.start(owner)
    wait_for("the damaged store to be replaced", lambda: any(owner.directory.glob("replaced/*")))
    drill.await_health()
    expect_count(owner, MARKER_KEY, MARKER_COUNT)
    drill.verify()


def examine_set_aside_copy(drill: Drill) -> None:
    owner, successor = begin_with_one_partition(drill, replicas=1)
    drill.stop_load()
    owner.kill()
    wait_for("the outage", lambda: successor.request("GET", "/cluster")[1].get("nodesUp") == 2)
    successor.apus("cluster", "promote", "0", str(drill.nodes.index(successor) + 1), "--accept-data-loss")
    expect_count(successor, MARKER_KEY, 0)
    drill.start(owner)
    await_gauge(drill, "apus_replicas_set_aside", 1)
    drill.await_health("ApusDataSetAside")
    for key, count in read_set_aside_copy(drill, owner).items():
        increment(successor, key, count)
    remove_set_aside_copies(drill)
    drill.verify()


def drop_page_write(drill: Drill, faulty: Node, intact: Node) -> None:
    """Increments the marker, and leaves its old page at one node, as a dropped write and a crash would."""
    old = stop_and_read(faulty)
    drill.start(faulty)
    drill.await_health()
    increment(intact, MARKER_KEY, 1)
    new_text = b":%d" % (MARKER_COUNT + 1)
    files = [state_store(faulty), state_store(faulty).with_name("state.db-wal")]
    wait_for("the write", lambda: any(file.exists() and new_text in file.read_bytes() for file in files))
    content = stop_and_read(faulty)
    start = content.index(new_text) // PAGE_BYTES * PAGE_BYTES
    content[start : start + PAGE_BYTES] = old[start : start + PAGE_BYTES]
    state_store(faulty).write_bytes(content)
    state_store(faulty).with_name("ledger").unlink(missing_ok=True)
    drill.start(faulty)


def repair_differing_replica(drill: Drill) -> None:
    intact, faulty = begin_with_one_partition(drill, replicas=3)
    drill.stop_load()
    drop_page_write(drill, faulty, intact)
    await_gauge(drill, "apus_replicas_differing", 1)
    wait_for(
        "the copies", lambda: all(scrape(node)["apus_replicas_set_aside"] == "1" for node in drill.nodes)
    )
    drill.await_health("ApusReplicasDiffer", "ApusDataSetAside")
    drill.begin_recovery()
    drill.shell("apus cluster show | grep differ")
    faulty.stop()
    state_store(faulty).parent.rename(drill.folder / "faulty-partition")
    drill.start(faulty)
    await_gauge(drill, "apus_replicas_differing", 0)
    for key, count in read_set_aside_copy(drill, intact).items():
        expect_count(faulty, key, count)
    remove_set_aside_copies(drill)
    expect_count(faulty, MARKER_KEY, MARKER_COUNT + 1)
    drill.verify()


def salvage_single_node(drill: Drill) -> None:
    node = drill.nodes[0]
    node.environment |= drill.s3
    node.launch("--backup-to", drill.environment["BACKUPS"])
    expect_count(node, MARKER_KEY, 0)
    counts = {key: number for number, key in enumerate([MARKER_KEY, *KEYS], start=MARKER_COUNT)}
    for key, count in counts.items():
        increment(node, key, count)
    stop_and_damage(node)
    drill.environment["OLD"] = str(node.directory)
    drill.follow("Salvage a single node")
    verify_salvage(drill, counts)

    # Without the journal, only the backup has the marker.
    for file in node.directory.glob("lanes/0/journal.db*"):
        file.write_bytes(bytes(file.stat().st_size))
    expect_incomplete_salvage(drill, block=0, listed_as="lost")
    # The lost journal may have had changes that the backup lacks.
    expect_incomplete_salvage(drill, block=1, listed_as="stale")
    drill.shell('apus salvage "$OLD" --data "$DATA" --resume --backup "$DATA.backup" --accept-data-loss')
    verify_salvage(drill, counts)


def expect_incomplete_salvage(drill: Drill, block: int, listed_as: str) -> None:
    try:
        report = drill.follow("Salvage a single node", block)
    except Failure as failure:
        if not any(MARKER_KEY in line and listed_as in line for line in str(failure).splitlines()):
            raise
    else:
        raise Failure(f"the salvage reported no loss:\n{report}")


def verify_salvage(drill: Drill, counts: dict[str, int]) -> None:
    """Checks the counters in the salvaged directory, and then removes it."""
    node = Node(drill.nodes[0].programs, Path(drill.environment["DATA"]), free_ports())
    node.launch()
    try:
        for key, count in counts.items():
            expect_count(node, key, count)
    finally:
        node.kill()
    shutil.rmtree(node.directory)
    print(f"  salvaged all {len(counts)} counters")
