"""Adds the given files to the library, and then answers each line of the standard input.

usage: ask.py [FILE...]
"""

import math
import sys
import textwrap

import apus

with apus.Client(timeout=600) as client:
    library = client.actor("library", "shelf")
    for path in sys.argv[1:]:
        with open(path, "rb") as file:
            blob = library.blobs.store(file, name=path)
        print(f"{path}: {library.request('documents', blob, timeout=math.inf)} passages", flush=True)

    print("Ask a question, or press Ctrl+D to quit.", flush=True)
    for question in filter(None, map(str.strip, sys.stdin)):
        for match in library.request("questions", question):
            print(f"{match['score']:.2f}  {match['document']}\n      {textwrap.shorten(match['text'], 200)}")
        print(flush=True)
