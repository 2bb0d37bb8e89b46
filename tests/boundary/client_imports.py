"""A script that imports every module of the client."""

#: Imports each verb that is not for Linux alone, and each module of the client.
IMPORTS = """
import importlib, pkgutil
from zlayer_native import client, compose, model, scaffolding, slurm
from zlayer_native.library import discovery, locks, replicated, values
from zlayer_native.cli.app import App
from zlayer_native.cli.verb_table import LINUX_VERBS, VERBS
for name, module, _ in VERBS:
    if name not in LINUX_VERBS:
        App.of_verb(module)
for wing in (client, compose, model, scaffolding, slurm, discovery, locks, replicated, values):
    for found in pkgutil.walk_packages(wing.__path__, wing.__name__ + "."):
        importlib.import_module(found.name)
"""
