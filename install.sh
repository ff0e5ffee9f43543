#!/bin/sh
# Install raft_dissect into .venv. --tests makes it editable, and adds the test tools of Debian or Ubuntu.
set -eu
cd "$(dirname "$0")"

apt_get() {
  $(command -v sudo) env DEBIAN_FRONTEND=noninteractive apt-get -qy "$@"
}

case "$*" in
  "" | --tests) ;;
  *) echo "usage: sh install.sh [--tests]" >&2 && exit 2 ;;
esac

version=$(cat .python-version)
python=python$version
if ! "$python" -c '' 2>/dev/null; then
  python=python3
  if ! "$python" -c "import sys; sys.exit(sys.version_info < ($(echo "$version" | tr . ,)))" 2>/dev/null; then
    echo "install.sh: Python $version or later is required; see docs/building.md" >&2 && exit 1
  fi
fi
if ! "$python" -c 'import ensurepip' 2>/dev/null; then # Debian and Ubuntu package it separately
  apt_get update
  apt_get install "$python-venv"
fi
# An environment that an older Python created would keep using it.
[ "$(.venv/bin/python -V 2>/dev/null)" = "$("$python" -V)" ] || "$python" -m venv --clear .venv
if [ $# -eq 0 ]; then
  exec .venv/bin/pip install .
fi

apt_get update
# Some distributions lack the servers or the browser. The tests that need them are then skipped with a reason.
apt_get install gcc libc6-dev pkg-config iproute2 iptables tcpdump libraft-dev libuv1-dev libdqlite-dev || true
# pip and apt each use one core, so they run in parallel. Most installed modules are never imported, hence --no-compile.
.venv/bin/pip install --quiet --no-compile -e '.[test]' &
pip_job=$!
apt_get install tshark tmux procps
apt_get install --no-install-recommends golang-go golang-github-canonical-go-dqlite-dev openssl || true
apt_get install chromium chromium-driver || true
wait "$pip_job"
