"""The member table of `health`, and its counterpart in a report."""

import json

from tests.support.build.hosts import FOLLOWING, host, write_inspected
from tests.support.drive.command import run, run_on_terminal


def test_the_report_of_a_bundle_has_the_names_ids_and_roles_of_the_member_table(tmp_path):
    file = write_inspected(tmp_path, host(2).lasting(), FOLLOWING)
    (cluster,) = json.loads(run("report", "--json", file).out)["clusters"]
    listed, table = (
        [(row["name"], row["id"], row["role"]) for row in each["members"]]
        for each in (cluster, *run("health", "--json", file).records)
    )
    assert listed == table == [(f"node{n}", n, "voter") for n in (1, 2, 3)]


def test_the_table_appears_only_on_a_terminal_and_fits_it(tmp_path):
    file = write_inspected(tmp_path, host(2, probes={3: "refused"}), FOLLOWING)
    assert len(run("health", file).lines) == 1
    assert [line.split() for line in run_on_terminal("health", file, env={"NO_COLOR": "1"}).lines[-4:]] == [
        ["member", "address", "id", "role", "state", "source"],
        ["node1", "10.0.0.1:9001", "1", "voter", "leader", "traffic"],
        ["node2", "10.0.0.2:9001", "2", "voter", "follower", "traffic"],
        ["node3", "10.0.0.3:9001", "3", "voter", "unresponsive", "probe"],
    ]
    narrow = run_on_terminal("health", file, columns=48, env={"NO_COLOR": "1"}).lines
    assert max(map(len, narrow)) <= 48
