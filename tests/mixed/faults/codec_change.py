"""Somebody gives all streams the next codec, or turns their compression off. They keep that."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

from parts import Fault
from scene import Scene
from stream_codecs import next_codec


@dataclass(frozen=True)
class CodecChange(Fault):
    @classmethod
    def draw(cls, chance: Random) -> "CodecChange":
        return cls()

    @contextmanager
    def applied(self, scene: Scene) -> Iterator[None]:
        scene.codec = next_codec(scene.codec)
        for history in scene.histories.values():
            scene.update(history.stream)
        yield
