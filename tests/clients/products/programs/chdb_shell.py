"""Runs each line of standard input as a query in an embedded ClickHouse, and prints `= ` and the result as JSON."""

import json
import sys

from chdb import session

database = session.Session(sys.argv[1])
for query in sys.stdin:
    try:
        result = {"rows": str(database.query(query, "TSV")).strip()}
    except RuntimeError as error:
        result = {"error": str(error)}
    print("=", json.dumps(result), flush=True)
