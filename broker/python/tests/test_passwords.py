"""Felix's clients and `felix` log in with a user's password."""

import subprocess

import felix
import pytest

from real_broker import FELIX, Broker

PASSWORD = "correct horse: battery"


def set_password(broker: Broker, password: str) -> None:
    broker.ask_for_password("shop", password, [{"user": "password:shop", "may": ["publish"]}])


def test_a_password_gives_the_rights_of_its_user_until_it_changes(broker: Broker) -> None:
    set_password(broker, PASSWORD)
    with broker.client(username="shop", password=PASSWORD) as client:
        client.publisher("orders").publish("x")
        with pytest.raises(felix.FinalError, match="password:shop may not subscribe"):
            client.subscribe("orders")
        set_password(broker, "another password of some length")
        assert any(not state.is_connected for state in client.state_changes())


@pytest.mark.parametrize(("user", "password"), [("shop", PASSWORD + "!"), ("shpo", PASSWORD), ("shop", "")])
def test_a_wrong_login_is_refused(broker: Broker, user: str, password: str) -> None:
    set_password(broker, PASSWORD)
    with pytest.raises(felix.FinalError, match="the user name or the password is wrong"):
        broker.client(username=user, password=password)


def test_the_command_reads_it_from_a_file(broker: Broker) -> None:
    set_password(broker, PASSWORD)
    (broker.folder / "password").write_text(f"\ufeff{PASSWORD}\r\n", encoding="utf-8")
    login = ["--address", broker.address, "--username", "shop", "--password-file", "password"]
    subprocess.run([str(FELIX), "publish", "orders", "x", *login], cwd=broker.folder, check=True)
