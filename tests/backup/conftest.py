"""A test that takes `store` runs with a folder, and in the long form with a real S3 server and Azurite too."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from azurite import azurite
from stores import Store, seaweedfs


@pytest.fixture
def s3(tmp_path: Path) -> Iterator[Store]:
    with seaweedfs(tmp_path / "s3") as store:
        yield store


@pytest.fixture
def azure(tmp_path: Path) -> Iterator[Store]:
    with azurite(tmp_path / "azure") as store:
        yield store


@pytest.fixture(params=["folder", pytest.param("s3", marks=pytest.mark.long), pytest.param("azure", marks=pytest.mark.long)])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Store:
    if request.param != "folder":
        found: Store = request.getfixturevalue(request.param)
        return found
    (tmp_path / "store").mkdir()
    return Store(f"file://{tmp_path}/store")
