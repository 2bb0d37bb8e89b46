"""The only importer of the Rust core. Private: use `zlayer_native`'s public names.

The modules here wrap the classes and functions of `rust/zlayer-py`. `model/generated/` has the
types of the JSON that crosses the bridge, which `make bridge` generates from Rust. Import each
module directly, because a worker needs only a few of them.
"""

import zlayer_native._bridge.interpreter  # Refuses any but the main interpreter.

# isort: split
import zlayer_native._bridge.fork  # noqa: F401  (registers what a forked child does)
