"""What `make check` chooses in this workspace."""

import pytest

from affected import AFFECT_ALL_CRATES, AFFECT_ALL_SUITES, ALSO_READ, START_PROCESSES, choose, load_crates
from checks import CHECKS, ROOT

CRATES = load_crates()
NAMES = {crate.name for crate in CRATES}


def chosen(kind: str, path: str) -> set[str]:
    return {word for line in choose(CRATES, [path]) if line.startswith(f"{kind}:") for word in line.split()[1:]}


def test_a_change_reaches_indirect_dependents_and_no_others() -> None:
    crates = chosen("crates", "broker/udp/src/lib.rs")
    assert {"felix-udp", "felix-quic", "felix-client", "felix-backup"} <= crates
    assert not {"felix-core", "felix-operator"} & crates


def test_a_dev_dependency_affects_only_the_tests_that_use_it() -> None:
    crates = chosen("crates", "shared/lossy-proxy/src/lib.rs")
    assert "felix-client" in crates
    assert "felix-backup" not in crates


def test_a_changed_test_affects_only_its_crate() -> None:
    assert choose(CRATES, ["broker/core/tests/main.rs"]) == [
        "crates: felix-core",
        "tests: dev/unit -p felix-core --lib --test core",
        "long: breaks",
    ]


@pytest.mark.parametrize("path", ["Cargo.toml", "Cargo.lock", "shared/protobuf-build/src/lib.rs"])
def test_the_files_of_the_workspace_affect_every_crate(path: str) -> None:
    assert chosen("crates", path) == NAMES


@pytest.mark.parametrize(
    ("path", "crate"),
    [
        ("bench-jobs/latency/src/lib.rs", "felix-latency"),
        ("broker/client/README.md", "felix-client"),
        ("broker/client/src/outbox/retry.rs", "felix-replication"),
        ("broker/fuzz/corpus/new.hex", "felix-replication"),
        ("broker/fuzz/main.rs", "felix-broker"),
        ("broker/log/src/lib.rs", "felix-layers"),
        ("broker/log/tests/fake_disk/machine.rs", "felix-replication"),
        ("broker/service/src/lib.rs", "felix-layers"),
        ("broker/core/tests/deleted.rs", "felix-core"),
        ("broker/core/tests/deleted.rs", "felix-e2e"),
        ("broker/service/API.md", "felix-layers"),
        ("tests/README.md", "felix-e2e"),
        ("docs/src/resources.md", "felix-crds"),
        ("docs/internals/wire.md", "felix-wire"),
        ("tests/released/0.7.0/peers/repair/new.bin", "felix-log"),
    ],
)
def test_a_file_affects_the_crates_that_read_it(path: str, crate: str) -> None:
    assert crate in chosen("crates", path)


def test_a_page_that_no_test_reads_affects_nothing() -> None:
    assert choose(CRATES, ["broker/core/README.md"]) == []


def test_what_starts_processes_is_left_to_the_suites() -> None:
    path = "broker/log/src/lib.rs"
    assert {"broker", "dev/check/python", "dev/check/kafka-clients", "dev/check/backup"} <= chosen("suite", path)
    assert {"felix-broker", "fake_disk"} <= chosen("tests", path)
    assert "broker" not in chosen("tests", path)


def test_a_suite_follows_its_own_programs_and_files() -> None:
    assert "dev/check/python" not in chosen("suite", "broker/cli/src/lib.rs")
    assert chosen("suite", "tests/backup/stores.py") == {"dev/check/backup"}
    assert "charts/felix/tests/run" in chosen("suite", "charts/felix/values.yaml")


def test_a_change_calls_for_the_long_checks_that_cover_it() -> None:
    assert chosen("long", "tests/backup/stores.py") == {"backup-stores"}
    assert {"log", "ext4", "xfs", "breaks"} <= chosen("long", "broker/log/src/lib.rs")
    assert chosen("long", "docs/src/groups.md") == set()


def test_a_long_check_covers_its_scripts_and_the_files_of_its_modules() -> None:
    assert chosen("long", "dev/check/soak") == {"soak"}
    assert "volumes" in chosen("long", "operator/src/cluster/volumes.rs")


def test_the_tables_name_what_exists() -> None:
    assert START_PROCESSES.union(ALSO_READ, *(check.crates for check in CHECKS)) <= NAMES
    of_checks = [path for check in CHECKS for path in (*check.scripts(), *check.paths)]
    assert [path for path in (*AFFECT_ALL_CRATES, *AFFECT_ALL_SUITES, *of_checks) if not (ROOT / path).exists()] == []
