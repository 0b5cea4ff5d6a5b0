"""The content of a blob is either stored exactly or rejected."""

import array
import asyncio
import ctypes
import io
import mmap
from types import SimpleNamespace

import numpy
import pytest

import apus
from apus._blobs import PART_BYTES
from apus.testing import FakeStep

# Has more items and more rows than a part has bytes.
TABLE = numpy.arange(3 * (PART_BYTES + 1), dtype="i4").reshape(-1, 3)
VIEWS = {
    "wide items": TABLE.ravel(),
    "two dimensions": TABLE,
    "column order": TABLE.T,
    "gaps": TABLE[:, 1],
    "reversed": TABLE[::-1],
    "other byte order": TABLE.astype(">f8"),
}


def stored(content):
    blobs = FakeStep().blobs
    return blobs.read(blobs.store(content))


@pytest.mark.parametrize("name", VIEWS)
def test_a_memory_view_is_stored_in_row_order(name):
    items = VIEWS[name]
    assert stored(memoryview(items)) == items.tobytes()
    assert stored([b"<", memoryview(items), b">"]) == b"<" + items.tobytes() + b">"


def test_pieces_can_be_any_kind_of_bytes():
    numbers = array.array("i", [1, 2])
    pieces = [numpy.bytes_(b"a"), bytearray(b"b"), ctypes.create_string_buffer(b"c"), numbers]
    assert stored(pieces) == b"abc\0" + numbers.tobytes()


@pytest.mark.parametrize("item_type", [object, "S"])
def test_an_array_of_byte_strings_is_an_iterable_of_bytes(item_type):
    assert stored(numpy.array([b"a", b"bcd"], dtype=item_type)) == b"abcd"


def test_a_mapped_file_is_read_from_its_position():
    with mmap.mmap(-1, 4) as file:
        file[:] = b"abcd"
        file.seek(1)
        assert stored(file) == b"bcd"


def test_a_generator_can_resize_its_buffer_between_pieces():
    def pieces():
        buffer = bytearray(b"a")
        yield buffer
        buffer += b"b"
        yield buffer

    assert stored(pieces()) == b"aab"


@pytest.mark.parametrize("item_type", ["?", "u1", "i2", "f4", "f8", "c8", "M8[s]", "i2,f4", "V2"])
@pytest.mark.parametrize("shape", [(1,), (5,), (2, 1), (2, 3)])
def test_a_numpy_array_is_rejected(item_type, shape):
    items = numpy.zeros(shape, item_type)
    for content in (items, [items], [b"a", items]):
        with pytest.raises(TypeError, match=r"must be bytes.*tobytes\(\)"):
            stored(content)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("text", "encode the text"),
        (["text"], "contains str"),
        (numpy.array(["text"]), "contains str_"),
        (io.StringIO("text"), "text mode"),
        ([1, 2], "contains int"),
        (array.array("f", [1]), "contains float"),
        ([b"a", None], "contains NoneType"),
        ([[b"a"]], "contains list"),
        (SimpleNamespace(read=lambda size: 0), "returned int"),
        (SimpleNamespace(read=lambda size: None), "returned NoneType"),
    ],
)
def test_other_content_is_rejected_with_its_cause(content, cause):
    with pytest.raises(TypeError, match=cause):
        stored(content)


def test_an_asynchronous_iterable_of_arrays_is_rejected():
    async def frames():
        yield numpy.ones(1, "u1")

    async def handler(job: apus.AsyncJob, _: None) -> apus.Blob:
        return await job.blobs.store(frames())

    with pytest.raises(TypeError, match="contains ndarray"):
        asyncio.run(FakeStep().run_async(handler))
