"""Decides which exceptions the user knows of, and does not want to end a search."""

import re
import traceback
import warnings
from collections.abc import Sequence

import pytest

from . import stacks

#: A class of exceptions, or whole words of a failure's cause and message.
Pattern = type[BaseException] | str


def matches(patterns: Sequence[Pattern], error: BaseException) -> bool:
    if not patterns:
        return False
    text = f"{stacks.origin(error)}: {str(error).partition(chr(10))[0]}"
    return any(_has_words(text, each) if isinstance(each, str) else isinstance(error, each) for each in patterns)


def _has_words(text: str, part: str) -> bool:
    """`worker.py:40` is no part of `test_worker.py:400`."""
    return re.search(rf"(?!(?<=\w)\w){re.escape(part)}(?!(?<=\w)\w)", text) is not None


def is_filtered(thread: str, error: Exception) -> bool:
    """Returns whether a filter ignores pytest's warning about this end of a thread. One for all warnings does not."""
    for action, message, category, _, _ in warnings.filters:
        if category is pytest.PytestUnhandledThreadExceptionWarning:
            text = f"Exception in thread {thread}\n\n{''.join(traceback.format_exception(error))}"
            if message is None or message.match(text):
                return action == "ignore" and not isinstance(error, AssertionError)
    return False
