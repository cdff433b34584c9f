"""`Admin` creates, changes, lists and deletes streams, and shows the lag of groups."""

import asyncio
import json
import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import timedelta
from typing import Any

import felix
import felix.aio
import pytest
from felix import _streams

from real_broker import Broker, until


def test_a_stream_is_created_changed_listed_and_deleted(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    created = admin.create_stream("payments", stream_class="durable", shards=4, retention_age=timedelta(days=30))
    assert (created.stream_class, created.shards, created.retention_age) == ("durable", 4, timedelta(days=30))
    client.publisher("payments").publish("kept")
    assert admin.create_stream("payments", stream_class="durable", shards=4) == created

    limited = admin.update_stream("payments", retention_bytes=1 << 30, publish_bytes_per_second=1 << 20)
    assert limited == replace(created, retention_bytes=1 << 30, publish_bytes_per_second=1 << 20)
    stored = json.loads(broker.request("GET", "streams/payments"))["stream"]["spec"]
    assert (stored["retention"], stored["publishBytesPerSecond"]) == ({"ageSeconds": 30 * 86400, "bytes": 1 << 30}, 1 << 20)
    assert admin.update_stream("payments", retention_bytes=None, publish_bytes_per_second=None) == created
    assert admin.streams() == [admin.stream("orders"), created]
    assert [record.value for record in client.subscribe("payments", start="earliest", until_end=True)] == [b"kept"]

    admin.delete_stream("payments")
    admin.delete_stream("payments", missing_ok=True)
    for call in (admin.stream, admin.update_stream, admin.delete_stream, admin.groups):
        with pytest.raises(felix.FinalError, match='stream "payments": there is no such stream') as raised:
            call("payments")
        assert raised.value.code == "NotFound"


def test_without_a_class_a_new_stream_is_durable_and_an_existing_one_is_accepted(broker: Broker) -> None:
    admin = broker.admin()
    assert admin.create_stream("payments").stream_class == "durable"
    assert admin.create_stream("prices", stream_class="memory").stream_class == "memory"
    assert admin.create_stream("prices").stream_class == "memory"


def test_a_sync_interval_is_whole_seconds_and_is_never_taken_by_accident(broker: Broker) -> None:
    admin = broker.admin()
    assert admin.create_stream("clicks", sync_interval=2).sync_interval == timedelta(seconds=2)
    assert admin.update_stream("clicks", retention_age=3600).sync_interval == timedelta(seconds=2)
    with pytest.raises(felix.FinalError, match="exists with sync_interval=2"):
        admin.create_stream("clicks")
    with pytest.raises(ValueError, match="1 to 60 whole seconds"):
        admin.create_stream("views", sync_interval=0.5)


def test_none_removes_a_deduplication_window(broker: Broker) -> None:
    admin = broker.admin()
    admin.create_stream("payments", deduplication_window=10)
    assert admin.update_stream("payments", deduplication_window=None).deduplication_window is None


def test_the_age_forever_of_a_compacted_stream_is_explained(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    admin = broker.admin()
    admin.create_stream("menu", compacted=True, retention_age="forever")
    admin.update_stream("menu", retention_age=3600)
    admin.update_stream("menu", retention_age="forever")
    assert caplog.text.count("keeps every replaced value") == 2


def test_the_settings_of_a_memory_stream_take_effect(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    with pytest.raises(felix.FinalError, match="PolicyNotAllowed"):
        client.subscribe("orders", policy="block")
    # `orders` has another owner, and a window that is larger than this ring.
    orders = admin.update_stream("orders", ring_bytes=1 << 16, allow_block=True, policy="drop_old", overload="shed")
    assert (orders.ring_bytes, orders.window_bytes, orders.policy, orders.overload) == (1 << 16, 1 << 16, "drop_old", "shed")
    client.subscribe("orders", policy="block")
    assert admin.create_stream("small", stream_class="memory", ring_bytes=1 << 17, partitioner="kafka").partitioner == "kafka"


def test_compression_can_change_and_is_not_for_compacted_streams(broker: Broker) -> None:
    admin = broker.admin()
    assert admin.create_stream("logs", compression="zstd").compression == "zstd"
    assert admin.update_stream("logs", compression="LZ4").compression == "lz4"  # type: ignore[arg-type]
    assert admin.update_stream("logs", ring_bytes=1 << 20).compression == "lz4"
    assert admin.update_stream("logs", compression=None).compression == "none"
    with pytest.raises(ValueError, match=r"compression.*compacted"):
        admin.create_stream("board", stream_class="durable", compacted=True, compression="zstd")


def test_a_compacted_stream_stays_compacted(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    board = admin.create_stream("board", stream_class="durable", compacted=True, deletion_retention=timedelta(days=1))
    assert (board.compacted, board.deletion_retention, admin.stream("orders").compacted) == (True, timedelta(days=1), False)
    assert admin.update_stream("board", deletion_retention=None) == replace(board, deletion_retention=None)
    with pytest.raises(felix.FinalError, match="KeyRequired"):
        client.publisher("board").publish("no key")
    with pytest.raises(felix.FinalError, match="exists with compacted=True"):
        admin.create_stream("board", stream_class="durable", compacted=False)


def test_the_default_retention_is_shown_and_can_be_lifted(broker: Broker) -> None:
    broker.put("limits", {"spec": {"defaultRetentionBytes": 1 << 30}})
    admin = broker.admin()
    assert admin.create_stream("payments", stream_class="durable").retention_bytes == 1 << 30
    assert admin.update_stream("payments", retention_age=3600).retention_bytes == 1 << 30
    assert admin.update_stream("payments", retention_bytes=None).retention_bytes is None


def test_none_never_shortens_the_age_and_the_one_that_applies_is_shown(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    admin = broker.admin()
    assert admin.create_stream("events", stream_class="durable", retention_age="forever").retention_age == felix.FOREVER
    month, week = timedelta(days=30), timedelta(days=7)
    for before, after in [(felix.FOREVER, felix.FOREVER), (month, month), (timedelta(hours=1), week)]:
        assert admin.update_stream("events", retention_age=before).retention_age == before
        assert admin.update_stream("events", retention_age=None).retention_age == after
    assert "expire after 7 days" in caplog.text
    assert admin.stream("orders").retention_age is None


def test_forever_is_checked_like_any_deletion_retention(broker: Broker) -> None:
    admin = broker.admin()
    admin.create_stream("menu", stream_class="durable", compacted=True, deletion_retention=60)
    with pytest.raises(felix.FinalError, match="exists with deletion_retention=60"):
        admin.create_stream("menu", stream_class="durable", deletion_retention="forever")
    assert admin.update_stream("menu", deletion_retention="forever", shards=2).deletion_retention is None
    assert admin.create_stream("menu", stream_class="durable", deletion_retention="forever").compacted
    with pytest.raises(felix.FinalError, match="exists with deletion_retention='forever'"):
        admin.create_stream("menu", stream_class="durable", deletion_retention=60)
    with pytest.raises(ValueError, match="others have retention_age"):
        admin.create_stream("events", stream_class="durable", deletion_retention="forever")


def test_forever_fails_if_an_older_broker_has_applied_its_default_size() -> None:
    found = {"defaultRetentionBytes": 1 << 20}
    with pytest.raises(felix.FinalError, match="retention_bytes=None"):
        _streams.check_forever(found, {"retention_age": _streams.FOREVER_SECONDS})
    _streams.check_forever(found, {"retention_age": _streams.FOREVER_SECONDS, "retention_bytes": 1 << 20})


def test_groups_show_their_lag(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    assert admin.groups("orders") == []
    with client.member("orders", "billing", max_in_flight=1, session_timeout=60) as member:
        for number in range(5):
            client.publisher("orders").publish(str(number))
        with member.receive():
            assert admin.groups("orders") == [felix.Group("billing", "shared", 1, 5, {0: 5}, 1, 1, 0)]
        until(lambda: admin.groups("orders")[0].lag == 4)
        member.receive().postpone(timedelta(hours=1))
        until(lambda: [(group.lag, group.postponed) for group in admin.groups("orders")] == [(3, 1)])


def test_wrong_settings_are_explained(broker: Broker) -> None:
    admin = broker.admin()
    wrong: list[tuple[dict[str, Any], type[Exception], str]] = [
        ({"shards": 257}, ValueError, "shards: is 257, must be 1 to 256"),
        ({"shards": 1 << 20}, ValueError, "shards"),
        ({"shards": "4"}, TypeError, "shards must be an int"),
        ({"stream_class": "disk"}, ValueError, "stream_class must be one of 'memory'"),
        ({"stream_class": "memory", "retention_age": 3600}, ValueError, "only for durable .* ring_bytes"),
        ({"stream_class": "durable", "retention_age": 1}, ValueError, "retention_age: is 1, must be 60"),
        ({"retention_age": 1e30}, ValueError, "retention_age is too long"),
        ({"retention_age": "7d"}, TypeError, "or 'forever'"),
        ({"stream_class": "memory", "policy": "block"}, ValueError, "policy: is block, which needs allow_block"),
        ({"stream_class": "memory", "compacted": True}, ValueError, "compacted: is only for durable"),
        ({"stream_class": "durable", "deletion_retention": 60}, ValueError, "only for a stream with compacted=True"),
        ({"stream_class": "durable", "compacted": True, "deletion_retention": 0}, ValueError, "deletion_retention: is 0"),
        ({"policy": "drop_old"}, ValueError, "policy: .* stream_class='memory'"),
        ({"access": "all"}, TypeError, "access must be a list of rules"),
        ({"retention": 7}, TypeError, "retention is no setting .* retention_age"),
    ]
    for settings, kind, message in wrong:
        with pytest.raises(kind, match=message):
            admin.create_stream("payments", **settings)
    for name in ("", "a/b", ".."):
        with pytest.raises(ValueError, match="name"):
            admin.create_stream(name)
    with pytest.raises(TypeError, match="stream_class cannot change"):
        admin.update_stream("orders", stream_class="durable")  # type: ignore[call-arg]
    with pytest.raises(felix.FinalError, match=r"exists with stream_class='memory'; .* another name"):
        admin.create_stream("orders", stream_class="durable")
    with pytest.raises(felix.FinalError, match=r"exists with allow_block=False; .* update_stream"):
        admin.create_stream("orders", allow_block=True)
    assert [stream.name for stream in admin.streams()] == ["orders"]


def test_wrong_options_are_explained(broker: Broker) -> None:
    right: dict[str, Any] = {"address": broker.admin_address, "ca_file": broker.ca_file, "token_file": broker.admin_token_file}
    wrong: list[tuple[dict[str, Any], type[Exception], str]] = [
        ({"address": "localhost"}, ValueError, "host:port"),
        ({"token_file": None}, ValueError, "either token_file or token"),
        ({"token_file": None, "token": "wrong"}, felix.FinalError, "refused the token"),
        ({"ca_file": broker.folder / "missing"}, felix.FinalError, "ca_file cannot be read"),
        ({"ca_file": None, "ca_pem": "text"}, ValueError, "certificate in PEM"),
        ({"server_name": "elsewhere.test"}, felix.FinalError, "TLS handshake failed"),
    ]
    for options, kind, message in wrong:
        with pytest.raises(kind, match=message):
            felix.Admin(**right | options).streams()


def test_streams_of_the_operator_are_left_alone(broker: Broker) -> None:
    broker.put("streams/audit", {"owner": "FelixStream/shop/audit", "spec": {}})
    for call in (broker.admin().update_stream, broker.admin().delete_stream):
        with pytest.raises(felix.FinalError, match="belongs to FelixStream/shop/audit"):
            call("audit")


def test_concurrent_changes_do_not_undo_each_other(broker: Broker) -> None:
    admin = broker.admin(timeout=120)
    changes: dict[str, Any] = {"ring_bytes": 1 << 25, "publish_bytes_per_second": 4096, "overload": "shed", "allow_block": True}
    with ThreadPoolExecutor(len(changes)) as pool:
        list(pool.map(lambda name: admin.update_stream("orders", **{name: changes[name]}), changes))
    assert {name: getattr(admin.stream("orders"), name) for name in changes} == changes


def test_calls_outlast_a_restart_and_pass_over_a_broker_that_is_down(broker: Broker) -> None:
    broker.kill()
    with pytest.raises(felix.RetryError, match="check that the"):
        broker.admin(timeout=0.2).create_stream("payments")
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        addresses = [f"127.0.0.1:{down.getsockname()[1]}", broker.admin_address]
        admin = felix.Admin(addresses, ca_file=broker.ca_file, token_file=broker.admin_token_file, timeout=120)
        with ThreadPoolExecutor() as pool:
            creating = pool.submit(admin.create_stream, "payments")
            broker.start()
            assert creating.result().name == "payments"


async def test_tasks_manage_streams_at_the_same_time(broker: Broker) -> None:
    admin, names = broker.aio_admin(timeout=120), [f"table-{number}" for number in range(8)]
    await asyncio.gather(*(admin.create_stream(name, shards=2) for name in names * 2))
    assert [stream.name for stream in await admin.streams()] == ["orders", *names]
    assert await admin.update_stream("orders", allow_block=True) == await admin.stream("orders")
    async with broker.aio_client() as client, client.member("orders", "billing"):
        assert [(group.name, group.lag) for group in await admin.groups("orders")] == [("billing", 0)]
    await asyncio.gather(*map(admin.delete_stream, names))
    assert [(stream.name, stream.allow_block) for stream in await admin.streams()] == [("orders", True)]


async def test_more_changes_at_once_than_the_api_has_connections_all_succeed(broker: Broker) -> None:
    names = [f"table-{number}" for number in range(150)]
    await asyncio.gather(*(broker.aio_admin().create_stream(name) for name in names))
    await asyncio.gather(*(broker.aio_admin().update_stream(name, overload="shed") for name in names[:20]))
    await asyncio.gather(*(broker.aio_admin().delete_stream(name) for name in names[10:30]))
    assert Counter(stream.overload for stream in broker.admin().streams()) == {"shed": 10, "pace": 121}


async def test_changes_that_wait_for_their_turn_share_one_timeout_if_the_broker_is_silent(broker: Broker) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        admin = felix.aio.Admin(f"127.0.0.1:{silent.getsockname()[1]}", ca_file=broker.ca_file, token="any", timeout=0.5)
        # One after the other, they would outlast the deadline of the test.
        errors = await asyncio.gather(*(admin.create_stream(f"table-{number}") for number in range(1000)), return_exceptions=True)
    assert {type(error) for error in errors} == {felix.RetryError}


def test_a_stream_with_a_default_exists_with_that_value(broker: Broker) -> None:
    broker.put("limits", {"spec": {"defaultRetentionBytes": 1 << 30}})
    admin = broker.admin()
    payments = admin.create_stream("payments", stream_class="durable")
    assert (
        admin.create_stream("payments", stream_class="durable", retention_age=timedelta(days=7), retention_bytes=1 << 30)
        == payments
    )
    board = admin.create_stream("board", stream_class="durable", compacted=True)
    assert admin.create_stream("board", stream_class="durable", compacted=True, retention_age=3600) == board
    with pytest.raises(felix.FinalError, match="exists with retention_age=3600"):
        admin.create_stream("board", stream_class="durable", compacted=True, retention_age=timedelta(days=7))


def test_the_unfinished_jobs_of_a_group_are_searched(broker: Broker, client: felix.Client) -> None:
    admin = broker.admin()
    with client.member("orders", "billing", session_timeout=60) as member:
        for key in ("order-1", "order 47&11"):
            client.publisher("orders").publish("job", key=key)
        with member.receive():
            member.receive().nack(600)
            until(lambda: admin.jobs("orders", "billing", only="failed").jobs)
            [failed] = admin.jobs("orders", "billing", key=" 47&").jobs
            assert (failed.key, failed.state, failed.attempts) == (b"order 47&11", "retrying", 1)
            assert failed.next_attempt
            assert failed.next_attempt > failed.published
            first = admin.jobs("orders", "billing", limit=1)
            assert first.has_more
            assert first.jobs[0].holder
            assert first.jobs[0].holder.address
    with pytest.raises(ValueError, match="limit: must be between 1 and 1000"):
        admin.jobs("orders", "billing", limit=0)


def test_a_body_with_too_many_values_is_refused_unparsed(broker: Broker) -> None:
    with pytest.raises(AssertionError, match="has too many values"):
        broker.put("authentication", {"spec": {"type": "audit", "access": [{}] * 290_000}})
