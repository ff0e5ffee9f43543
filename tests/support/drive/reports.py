"""A report in its machine-readable form."""

import json

from raft_dissect.report.as_json import report_json


def report_record(report, clock):
    return json.loads("".join(report_json(report, clock)))
