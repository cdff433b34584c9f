"""A broker that asks for tokens lets in those who have one and a right."""

import asyncio
import json
import time
from base64 import urlsafe_b64encode
from concurrent.futures import ThreadPoolExecutor

import felix
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from real_broker import Broker, until

KEY = Ed25519PrivateKey.generate()
ISSUER, AUDIENCE = "https://kubernetes.invalid", "demo.felix.svc"
ALLOWED: dict[str, object] = {"access": [{"serviceAccount": "shop/checkout", "may": ["publish", "subscribe"]}]}


def encoded(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def token(audience: str = AUDIENCE) -> str:
    claims = {"iss": ISSUER, "aud": [audience], "sub": "system:serviceaccount:shop:checkout", "exp": int(time.time()) + 3600}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": "1"}, claims))
    return f"{signed}.{encoded(KEY.sign(signed.encode()))}"


def ask_for_tokens(broker: Broker, cluster_rules: list[dict[str, object]]) -> None:
    key = {"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": encoded(KEY.public_key().public_bytes_raw())}
    issuer = {"issuer": ISSUER, "audience": AUDIENCE, "keys": [key]}
    broker.put("authentication", {"spec": {"type": "token", "kubernetes": issuer, "access": cluster_rules}})


@pytest.fixture(autouse=True)
def _ask_for_tokens(broker: Broker) -> None:
    ask_for_tokens(broker, [])
    broker.put_stream("orders", ALLOWED)


def test_an_admin_gives_rights_and_keeps_them(broker: Broker) -> None:
    admin, rules = broker.admin(), [{"serviceAccount": "shop/checkout", "may": ["publish"]}]
    admin.create_stream("payments", stream_class="memory", access=rules)
    assert admin.update_stream("payments", overload="shed").access == rules
    with broker.client(token_from=token) as client:
        client.publisher("payments").publish("x")


def test_the_right_to_read_dead_letters_is_enough_to_redrive_some(broker: Broker) -> None:
    admin = broker.admin()
    broker.put_stream("dead", ALLOWED | {"class": "durable"})
    with broker.client(token_from=token) as client:
        with client.member("orders", "billing", session_timeout=60, dead_letters="dead", max_attempts=1) as member:
            for key in "ab":
                client.publisher("orders").publish("x", key=key)
                member.receive().nack()
        _, last = client.subscribe("dead", start="earliest", until_end=True)
        for readers, expected in [("shop/*", 1), ("shop/checkout", 0)]:
            admin.update_stream("dead", access=[{"serviceAccount": readers, "may": ["subscribe"]}])
            assert admin.redrive("orders", "billing", dead_letters="dead", client=client, keys=last.key).redriven == expected
            assert admin.stream("dead.redriven").access == [{"serviceAccount": readers, "may": ["publish", "subscribe"]}]

        admin.update_stream("dead", access=[])
        admin.delete_stream("dead.redriven")
        prefixes = {"shop/checkout": "de", "shop/other": "orders"}
        ask_for_tokens(
            broker, [{"serviceAccount": who, "prefix": prefix, "may": ["subscribe"]} for who, prefix in prefixes.items()]
        )
        assert admin.redrive("orders", "billing", dead_letters="dead", client=client, keys=last.key, discard=True).discarded == 1
        assert admin.stream("dead.redriven").access == ALLOWED["access"]

        ask_for_tokens(broker, [{"serviceAccount": "shop/*", "may": ["publish", "subscribe"]}])
        assert admin.redrive("orders", "billing", dead_letters="dead", client=client).redriven == 1
        assert not admin.stream("dead.redriven").access


def test_a_token_comes_from_a_file(broker: Broker) -> None:
    path = broker.folder / "token"
    with pytest.raises(felix.RetryError, match="/token cannot be used"):
        broker.client(token_file=path)
    path.write_text(token() + "\r\n", encoding="utf-8-sig")
    with broker.client(token_file=path) as client:
        client.publisher("orders").publish("x")


async def test_a_token_comes_from_a_coroutine_in_the_loop(broker: Broker) -> None:
    loop = asyncio.get_running_loop()

    async def fetch() -> str:
        assert asyncio.get_running_loop() is loop
        return token()

    for source in (fetch, token):
        async with broker.aio_client(token_from=source) as client, client.publisher("orders") as publisher:
            await publisher.publish("x")
    with pytest.raises(felix.RetryError, match="must be str, not NoneType"):
        await broker.aio_client(token_from=lambda: asyncio.sleep(0)).connect()


def test_a_coroutine_gives_tokens_after_the_connecting_loop_has_ended(broker: Broker) -> None:
    loops = []

    async def fetch() -> str:
        loops.append(asyncio.get_running_loop())
        return token()

    async def publish_after_a_restart() -> asyncio.AbstractEventLoop:
        broker.kill()
        broker.start()
        async with client.publisher("orders") as publisher:
            await publisher.publish("x")
        return asyncio.get_running_loop()

    async def connect_first() -> asyncio.AbstractEventLoop:
        await client.connect()
        return await publish_after_a_restart()

    client = broker.aio_client(token_from=fetch)
    asyncio.run(client.connect())
    asyncio.run(publish_after_a_restart())
    assert loops[-1] is not loops[0]
    assert asyncio.run(connect_first()) in loops
    asyncio.run(client.close())


def test_a_refused_client_is_told_why(broker: Broker) -> None:
    with pytest.raises(felix.FinalError, match=AUDIENCE) as refused:
        broker.client(token_from=lambda: token("another"))
    assert refused.value.code == "Unauthenticated"
    with pytest.raises(felix.RetryError, match="ZeroDivisionError"):
        broker.client(token_from=lambda: 1 / 0)
    with pytest.raises(felix.RetryError, match="must be str, not NoneType"):
        broker.client(token_from=lambda: None)


@pytest.mark.parametrize("kind", ["memory", "durable"])
def test_outcomes_are_correct_when_a_right_is_revoked_and_restored(
    broker: Broker, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    broker.put_stream("busy", ALLOWED | {"class": kind})
    with broker.client(token_from=token) as client, ThreadPoolExecutor() as pool:
        subscription, publisher = client.subscribe("busy"), client.publisher("busy")
        acks: list[felix.Ack] = []
        while not caplog.records:
            acks.append(publisher.send(str(len(acks))))
            if len(acks) == 100:
                revoking = pool.submit(broker.put_stream, "busy", {"class": kind, "access": []})
        revoking.result()
        assert "lost its right" in caplog.records[0].getMessage()
        stored = [number for number, ack in enumerate(acks) if is_stored(ack)]
        assert not is_stored(publisher.send("refused"))

        broker.put_stream("busy", ALLOWED | {"class": kind})
        until(lambda: is_stored(publisher.send("end")))
        assert [int(value) for value in iter(lambda: subscription.receive().value, b"end")] == stored


def is_stored(ack: felix.Ack) -> bool:
    try:
        ack.result()
    except felix.FinalError as error:
        if error.code != "Forbidden":
            raise
        return False
    return True
