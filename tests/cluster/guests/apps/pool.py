"""Counts in a pool of `multiprocessing` that replaces its workers; prints the numbers.

The arguments are the start method, and `parent` if the parent opens the folder first.
"""

import json
import multiprocessing
import sys

lazy from tests.cluster.guests.apps import counter


def count(_):
    return counter.count()


if __name__ == "__main__":
    method, first = sys.argv[1:]
    numbers = [counter.count()] if first == "parent" else []
    pool = multiprocessing.get_context(method).Pool(3, maxtasksperchild=30)
    numbers += pool.map(count, range(120 - len(numbers)), chunksize=1)
    pool.close()
    pool.join()
    print(json.dumps(numbers))
