"""Clients that ask for too much, and the limits that protect everybody else: `overload.<name>`."""

import importlib
import pkgutil

for module in pkgutil.iter_modules(__path__):
    importlib.import_module(f".{module.name}", __package__)
