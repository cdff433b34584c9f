"""A seed always has the same plan, and few seeds are enough for all features to meet."""

import itertools

from seeds import FAULTS, NAMED, WORKLOADS, plan_of

SEEDS = [str(number) for number in range(200)]


def test_a_seed_repeats_its_plan() -> None:
    assert [plan_of(seed) for seed in SEEDS] == [plan_of(seed) for seed in SEEDS]


def test_each_kind_meets_each_other_kind() -> None:
    met: set[tuple[type, ...]] = set()
    for plan in map(plan_of, SEEDS):
        for step in plan.steps:
            met.update(itertools.product([type(part) for part in (*plan.workloads, *step.faults)], repeat=2))
    assert met == set(itertools.product([*WORKLOADS, *FAULTS], repeat=2))


def test_no_two_workloads_share_a_stream() -> None:
    for plan in map(plan_of, [*NAMED, *SEEDS]):
        assert len({stream.name for stream in plan.streams()}) == len(plan.streams())


def test_without_small_volumes_only_the_faults_that_need_them_are_left_out() -> None:
    whole = plan_of("full-volume")
    assert [step.faults for step in whole.without_small_volumes().steps] == [[], whole.steps[1].faults]
