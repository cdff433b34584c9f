"""A workload identity backs up to Azure's Blob Storage, prunes and restores."""

from dataclasses import replace
from pathlib import Path

import pytest

from azurite import azurite, workload_identity
from brokers import running
from clients import felix, felix_program

pytestmark = pytest.mark.long


def test_a_workload_identity_needs_only_the_name_of_the_account(tmp_path: Path) -> None:
    folder = tmp_path / "azure"
    with (
        azurite(folder) as with_key,
        workload_identity(with_key, folder) as store,
        running(felix_program("felix-broker"), tmp_path / "brokers", 1) as brokers,
    ):
        brokers.create_stream("orders", {"class": "durable"})
        for value in ("one", "two", "three"):
            felix(brokers, "publish", "orders", value)
            store.run(brokers, "backup", "URL", "--keep=1ms")
        assert '"backups":1' in store.run(brokers, "backup", "list", "URL", "--json")
        assert "3 records" in store.run(brokers, "restore", "URL", "orders", "--as", "copy")

        variables = {name: value for name, value in store.variables.items() if name != "AZURE_STORAGE_ACCOUNT_NAME"}
        assert "AZURE_STORAGE_ACCOUNT_NAME" in replace(store, variables=variables).run(brokers, "backup", "URL", code=1)
        (folder / "federated-token").write_text("another")
        assert "invalid_client" in store.run(brokers, "backup", "URL", code=1)
