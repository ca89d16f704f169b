"""Tries every limit in the tables of docs/limits.md, just below it and at ten times it: `overload.limits.<name>`."""

import importlib
import pkgutil

for module in pkgutil.iter_modules(__path__):
    importlib.import_module(f".{module.name}", __package__)
