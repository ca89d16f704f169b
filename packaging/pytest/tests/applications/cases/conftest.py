import pytest


def pytest_addoption(parser):
    parser.addoption("--without-faults", action="store_true", help="let the seeds choose only the order of the tasks")


def pytest_collection_modifyitems(config, items):
    if config.getoption("without_faults"):
        for item in items:
            item.add_marker(pytest.mark.quorate(faults=False, crashes=0), append=False)
