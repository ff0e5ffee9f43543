"""The proxy settings in the environment of a real process."""

import subprocess
import sys

import pytest

from raft_dissect.host.proxy import has_proxy_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="requires /proc")


@pytest.mark.parametrize(
    ("variable", "exempt", "address", "is_proxied"),
    [
        ("HTTPS_PROXY", "", "10.0.0.2:8443", True),
        ("https_proxy", "localhost,10.0.0.22", "10.0.0.2:8443", True),
        ("https_proxy", "lab.test", "node2.mylab.test:8443", True),
        ("https_proxy", "localhost, 10.0.0.2", "10.0.0.2:8443", False),
        ("https_proxy", "fd00::/64", "[fd00::2]:8443", False),
        ("https_proxy", ".lab.test", "Node2.Lab.test:8443", False),
        ("https_proxy", "*", "10.0.0.2:8443", False),
        ("https_proxy", "", "127.0.0.1:8443", False),
        ("ftp_proxy", "", "10.0.0.2:8443", False),
    ],
)
def test_a_proxy_applies_to_the_members_that_are_not_exempt(variable, exempt, address, is_proxied):
    environment = {variable: "http://proxy.test:3128", "no_proxy": exempt}
    command = ["/bin/sh", "-c", "echo; read line"]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        assert has_proxy_for(process.pid, [address]) == is_proxied
