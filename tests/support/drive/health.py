"""Read the JSON output of `health`."""

from tests.support.drive.command import run


def health(file, *options):
    (record,) = run("health", "--json", *options, file).records
    return record


def states(record):
    return [member["state"] for member in record["members"]]
