"""Runs the worker that a module defines, until SIGTERM or Ctrl+C."""

import argparse
import importlib
import logging
import sys
import threading
from pathlib import Path

from ._errors import ApusError
from ._hosting import exit_now
from ._job import logger
from ._worker import Worker


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m apus", description=__doc__)
    parser.add_argument("module", help="a file such as worker.py, or a module such as app.worker")
    given: str = parser.parse_args().module
    name = given
    if given.endswith(".py"):
        if not Path(given).is_file():
            parser.error(f"{given} not found")
        # Child processes import the handlers by the module's name.
        sys.path.insert(0, str(Path(given).absolute().parent))
        name = Path(given).stem
    workers = {value for value in vars(importlib.import_module(name)).values() if isinstance(value, Worker)}
    if len(workers) != 1:
        parser.error(f"{given} must define one apus.Worker at its top level, but defines {len(workers)}")
    # A module's own logging configuration has precedence.
    if not logger.hasHandlers():
        logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s[%(process)d]: %(message)s")
        logger.setLevel(logger.level or logging.INFO)
    worker = workers.pop()
    try:
        worker.run()
    except ApusError as error:
        sys.exit(f"the worker stopped: {error}")
    if worker._has_left_handlers:
        # Python would wait for the thread pools of the released handlers.
        timer = threading.Timer(1, exit_now, [0])
        timer.daemon = True
        timer.start()


if __name__ == "__main__":
    main()
