"""An object's state as Python objects and as pieces of JSON. Nothing here does I/O."""
