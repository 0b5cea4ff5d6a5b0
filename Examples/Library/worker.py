"""Computes embeddings for the Library actor. Start as many copies as you like, on any machine.

usage: python -m apus worker.py
"""

import re
import textwrap
from dataclasses import dataclass

import numpy
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

import apus

MODEL: str = "Xenova/all-MiniLM-L6-v2"
tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))
worker = apus.Worker()


@dataclass
class Share:
    file: apus.Blob
    index: int
    count: int


@dataclass
class Passage:
    text: str
    vector: bytes


def embed(text: str) -> bytes:
    """Returns a vector of length 1 as 384 little-endian floats."""
    ids = numpy.array([tokenizer.encode(text, padding=None).ids])
    inputs = {
        "input_ids": ids,
        "attention_mask": numpy.ones_like(ids),
        "token_type_ids": numpy.zeros_like(ids),
    }
    vector = model.run(None, inputs)[0][0].mean(axis=0)
    return bytes((vector / numpy.linalg.norm(vector)).astype("<f4"))


def split(document: str) -> list[str]:
    """Joins short paragraphs and divides long ones, so that each passage fits the model."""
    passages: list[str] = []
    for paragraph in re.split(r"\n\s*\n", document):
        for piece in textwrap.wrap(paragraph, 500):
            if passages and len(passages[-1]) < 200:
                piece = f"{passages.pop()} {piece}"
            passages.append(piece)
    return passages


@worker.task("embed-passages")
def embed_passages(job: apus.Job, share: Share) -> list[Passage]:
    passages = split(job.blobs.read(share.file).decode("utf-8-sig", errors="replace"))
    return [Passage(text, embed(text)) for text in passages[share.index :: share.count]]


@worker.task("embed-question")
def embed_question(job: apus.Job, question: str) -> bytes:
    return embed(question)
