"""The command line of the drills: `record` and `judge`."""

from __future__ import annotations

import argparse
import os
import sys
from dataclasses import replace
from pathlib import Path

from tests.drills.plan import PRODUCTS, SCENARIOS, SPLIT, VARIATIONS, draw, vary
from tests.drills.situations import SITUATIONS


def _seeds(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def _record(options: argparse.Namespace) -> int:
    from tests.drills.batch import record_all
    from tests.support.rig.incus import missing_for_incus
    from tests.support.rig.lxd import missing_for_lxd
    from tests.support.rig.needs import missing_for_go

    has_incus = not missing_for_incus()
    try:
        plans = [draw(n, product=options.product, scenario=options.fault, has_incus=has_incus) for n in options.seeds]
    except ValueError as error:
        sys.exit(str(error))
    plans = plans if options.plain else list(map(vary, plans))
    for name, (variation, _) in VARIATIONS.items():
        plans = list(map(variation, plans)) if getattr(options, name) else plans
    plans = [replace(plan, checks_health=options.health) for plan in plans]
    if not has_incus and not options.product:
        print(f"Incus is not drawn: {missing_for_incus()}", file=sys.stderr)
    if options.list:
        print(*(plan.name for plan in plans), sep="\n")
        return 0
    checks = {"go-tls": missing_for_go, "go-clear": missing_for_go, "lxd": missing_for_lxd, "incus": missing_for_incus}
    for product in {plan.product for plan in plans}:
        if reason := checks[product]():
            sys.exit(f"cannot record {product}: {reason}")
    return record_all(plans, options.folder, options.jobs)


def _judge(options: argparse.Namespace) -> int:
    from tests.drills.judging import judge_all

    return judge_all(
        options.folders,
        keep=options.keep,
        jobs=options.jobs,
        with_members=options.members,
        arrivals=options.arrivals,
        merged=options.merged,
    )


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.drills", description=sys.modules[__package__].__doc__)
    commands = parser.add_subparsers(required=True)

    record = commands.add_parser("record", help="record drills (requires root); existing recordings are kept")
    record.set_defaults(run=_record)
    record.add_argument("folder", type=Path, help="gets one folder for each recording")
    record.add_argument("--seeds", type=_seeds, required=True, metavar="A-B", help="one recording for each seed")
    record.add_argument("--jobs", type=int, default=8, metavar="N", help="recordings at a time (default: 8)")
    record.add_argument("--product", choices=PRODUCTS, help="record this product only (default: drawn from the seed)")
    record.add_argument("--plain", action="store_true", help="do not vary the surroundings: IPv4, default timeouts")
    for name, (_, text) in VARIATIONS.items():
        record.add_argument(f"--{name}", action="store_true", help=text)
    record.add_argument("--health", action="store_true", help="run the live `health` instead of `live --process`")
    record.add_argument("--list", action="store_true", help="print the names of the recordings and exit")
    faults = record.add_mutually_exclusive_group()
    faults.add_argument(
        "--fault", choices=(*SCENARIOS, SPLIT, *SITUATIONS), help="inflict this fault (default: drawn from the seed)"
    )
    faults.add_argument(
        "--situations", dest="fault", action="store_const", const="situation", help="draw from the situations"
    )
    faults.add_argument(
        "--routed", dest="fault", action="store_const", const="routed", help="faults with second addresses or NAT"
    )
    faults.add_argument(
        "--healthy",
        dest="fault",
        action="store_const",
        const="healthy",
        help="no fault; some with CPU overload or noise",
    )

    judge = commands.add_parser("judge", help="judge `report`, `health` and `events` on every view")
    judge.set_defaults(run=_judge)
    judge.add_argument("folders", type=Path, nargs="+", metavar="folder", help="a recording, or a folder of them")
    judge.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the captures of failing views here")
    judge.add_argument("--jobs", type=int, default=os.cpu_count(), metavar="N", help="processes (default: all cores)")
    judge.add_argument("--members", action="store_true", help="pass the member list also where none was drawn")
    drawn = judge.add_mutually_exclusive_group()
    drawn.add_argument("--arrivals", type=int, metavar="SEED", help="judge short views from random moments instead")
    drawn.add_argument("--merged", type=int, metavar="SEED", help="judge such views of several members together")
    return parser


if __name__ == "__main__":
    arguments = _parser().parse_args()
    sys.exit(arguments.run(arguments))
