"""The state and timers of process functions, without a grid."""

import copy
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from random import Random

import pyarrow as pa
import pytest
from function_probes import Event, balance, delayed

import keystead
from keystead import ProcessContext
from keystead import _pb as pb
from keystead.functions import _arrow
from keystead.functions._harness import Job
from keystead.testing import Harness

NONE, END = -(2**63), 2**63 - 1


def at(ms: int) -> datetime:
    return datetime(1970, 1, 1) + timedelta(milliseconds=ms)


def after(action: Callable[[ProcessContext], object], former: Job | None = None) -> Job:
    """A job in which the key 0 has run an action."""

    @keystead.process
    def once(ctx: ProcessContext, event: Event) -> Iterator[int]:
        action(ctx)

    once.on_timer(lambda ctx, timer: [1])
    job = Harness(now_ms=0).process(once, event_time=True, stored=former and former.stored)
    job.send(0, Event(0), time=at(0))
    return job


def call(function: keystead.ProcessFunction, states: list[bytes], events: list[tuple], now: int) -> tuple:
    """An event is a key, a value or None for a wake, and a watermark."""
    keys, values, watermarks = zip(*events, strict=True)
    rows = [value for value in values if value is not None]
    message = pb.ProcessEvents(
        keys=_arrow.encode([pa.array(range(len(states)))]),
        states=states,
        key_indexes=keys,
        kinds=[pb.PROCESS_EVENT_KIND_WAKE if it is None else pb.PROCESS_EVENT_KIND_INSERT for it in values],
        times=[NONE if it is None else it for it in values],
        watermarks=watermarks,
        now_ms=now,
        has_event_time=True,
    )
    request, failures = pb.FunctionCall(arguments=_arrow.encode([pa.array(rows)]), rows=len(rows), events=message), []
    return function._runner.run(request, failures, threading.Event()), failures


def script(seed: int, now: int, is_timer: bool) -> list[tuple]:
    """Steps, each with a number, a TTL, a clock, a time and a timer's name. A timer sets only later ones."""
    random = Random(seed)
    verbs = ["set", "append", "put", "timer", "timer"] * 3
    verbs += ["unset", "replace", "pop", "empty", "delete", "delete", "disarm", "wipe", "raise", "misfit"]
    return [
        (
            random.choice(verbs),
            random.randrange(3),
            random.choice([None, 2, 9]),
            random.choice(["event", "processing"]),
            seed + random.randint(1, 4) if is_timer else now + random.randint(-4, 8),
            random.choice(["", "", "a", "b"]),
        )
        for _ in range(random.randrange(3 if is_timer else 6))
    ]


def perform(ctx: ProcessContext, seed: int) -> Iterator[str]:
    ctx.emit("side", seed)
    yield "begin"
    for verb, number, ttl_ms, clock, ms, name in script(seed, ctx.now.microsecond // 1000, ctx.kind is None):
        ttl, timers = ttl_ms and timedelta(milliseconds=ttl_ms), getattr(ctx, f"{clock}_timers")
        value, items, entries = (
            ctx.value("s", int, ttl=ttl),
            ctx.list("s", int, ttl=ttl),
            ctx.map("s", int, int, ttl=ttl),
        )
        action, *arguments = {
            "set": (value.set, number),
            "unset": (value.clear,),
            "append": (items.append, number),
            "replace": (items.set, range(number)),
            "put": (entries.update, {number: seed}),
            "pop": (entries.pop, number, None),
            "empty": (entries.clear,),
            "timer": (timers.set, at(ms), name or None),
            "delete": (timers.delete, name or at(ms)),
            "disarm": (timers.clear,),
            "wipe": (ctx.clear,),
            "raise": (int, "x"),
            "misfit": (items.extend, [1, "x"]),
        }[verb]
        action(*arguments)
    timers = [(it.clock, it.time, it.name or "") for it in [*ctx.event_timers, *ctx.processing_timers]]
    yield repr([ctx.key, ctx.value("s", int).get(), [*ctx.list("s", int)], [*ctx.map("s", int, int).items()], timers])


@keystead.process(side_outputs={"side": int})
def scripted(ctx: ProcessContext, event: Event) -> Iterator[str]:
    return perform(ctx, event.v)


scripted.on_timer(lambda ctx, timer: perform(ctx, timer.time.microsecond // 1000))


class Model:
    """One key, as the protocol describes it. Items are (place, value, expiry); timers map to the call that set them."""

    def __init__(self, key: int) -> None:
        self.key, self.items, self.timers = key, [], {}

    def handle(self, value: int | None, watermark: int, now: int, batch: int) -> Iterator[tuple]:
        """For each timer and the row: its seed, its event time, whether it is a timer, and its output or None."""
        self.items = [it for it in self.items if it[2] is None or it[2] > now]
        while due := [
            timer
            for timer, origin in self.timers.items()
            if watermark == END
            or (timer[1] <= watermark if timer[0] == "event" else timer[1] <= now and origin < batch)
        ]:
            clock, ms, _ = min(due)
            del self.timers[min(due)]
            yield ms, ms if clock == "event" else NONE, True, self.perform(ms, True, watermark, now, batch)
        if value is not None:
            yield value, value, False, self.perform(value, False, watermark, now, batch)

    def perform(self, seed: int, is_timer: bool, watermark: int, now: int, batch: int) -> str | None:
        items, timers = copy.copy(self.items), copy.copy(self.timers)
        for verb, number, ttl, clock, ms, name in script(seed, now, is_timer):
            if verb in ("raise", "misfit"):
                return None
            gone = {
                "set": ["v"],
                "unset": ["v"],
                "replace": ["l"],
                "put": [number],
                "pop": [number],
                "empty": [0, 1, 2],
            }
            new = {"set": [("v", number)], "append": [("l", number)], "put": [(number, seed)]}
            new["replace"] = [("l", it) for it in range(number)]
            items = [it for it in items if it[0] not in gone.get(verb, []) and verb != "wipe"]
            items += [(*it, ttl and now + ttl) for it in new.get(verb, [])]
            others = {it: by for it, by in timers.items() if it[::2] != (clock, name) or (not name and it[1] != ms)}
            if verb == "timer" and (clock, watermark) != ("processing", END):
                timers = others | {(clock, ms, name): timers.get((clock, ms, name), batch)}
            elif verb == "delete":
                timers = others
            elif verb in ("disarm", "wipe"):
                timers = {it: by for it, by in timers.items() if verb == "disarm" and it[0] != clock}
        self.items, self.timers = items, timers
        value, listed = next((it[1] for it in items if it[0] == "v"), None), [it[1] for it in items if it[0] == "l"]
        entries = sorted(it[:2] for it in items if it[0] in range(3))
        return repr([self.key, value, listed, entries, sorted((clock, at(ms), name) for clock, ms, name in timers)])

    def summary(self) -> tuple[bool, int, int]:
        last_expiry = sorted(it[2] for it in self.items if it[2])[-1:]
        event, processing = ([it[1] for it in self.timers if it[0] == clock] for clock in ("event", "processing"))
        return bool(self.items or self.timers), min(event, default=NONE), min(processing + last_expiry, default=NONE)


@pytest.mark.parametrize("seeds", [range(10), pytest.param(range(10, 200), marks=pytest.mark.slow)])
def test_state_and_timers_agree_with_a_model_under_any_batching(seeds: range) -> None:
    for seed in seeds:
        random, models, states = Random(seed), [Model(key) for key in range(3)], [b""] * 3
        now, watermark = random.randint(10, 700), NONE
        for batch in range(20):
            now += random.randrange(4)
            events, main, side, failed = [], [], [], []
            for index in range(random.choice([1, 1, 3, 20])):
                key, value = random.randrange(3), None if random.random() < 0.2 else random.randrange(10**6)
                watermark = max(watermark, random.choice([NONE, END if batch == 19 else now - random.randrange(6)]))
                events.append((key, value, watermark))
                for cause, time, is_timer, output in models[key].handle(value, watermark, now, batch):
                    if output is None:
                        failed.append((index, cause if is_timer else None))
                    else:
                        main += [(key, time, "begin"), (key, time, output)]
                        side.append((key, time, cause))
            reply, failures = call(scripted, states, events, now)
            assert [(it.item, it.timer_ms) for it in failures] == failed, seed
            for output, expected in zip(reply.outputs, (main, side), strict=True):
                values = _arrow.decode(output.batch)[0].to_pylist()
                assert list(zip(output.key_indexes, output.times, values, strict=True)) == expected, seed
            for key, _, _ in events:
                states[key] = reply.states[key]
                summary = bool(states[key]), reply.event_wakes[key], reply.processing_wakes[key]
                assert summary == models[key].summary(), seed


def test_the_stored_form_is_stable() -> None:
    def fill(ctx: ProcessContext) -> None:
        ctx.value("v", int, ttl=0.1).set(1)
        ctx.list("l", Decimal).append(Decimal("2.0"))
        ctx.map("m", str, bool, ttl=0.005)["k"] = True
        ctx.event_timers.set(at(3))
        ctx.processing_timers.set(at(4), "t")

    assert after(lambda ctx: ctx.value("v", int).set(1)).stored[0].state == b"\x01\x92\x81\xa1v\x01\xc0"
    assert after(lambda ctx: None, after(fill)).stored[0].state == (
        b"\x01\x92\x81\xa1v\x01\x95\x81\xa1v\x64\x81\xa1l\x91\x92\xa32.0\xc0\x81\xa1m\x81\xc4\x02\xa1k\x92\xc3\x05"
        b"\x91\x91\x92\x03\xa0\x91\x91\x92\x04\xa1t"
    )


def test_a_later_version_reads_the_state_or_stops() -> None:
    @dataclass
    class Old:
        a: int

    @dataclass
    class New(Old):
        b: str = "new"

    def hide(ctx: ProcessContext) -> None:
        with suppress(Exception):
            ctx.value("v", int).get()

    job = after(lambda ctx: (ctx.value("v", Old).set(Old(1)), ctx.map("m", int, int).update({1: 1})))
    assert job.state(0).value("v", New).get() == New(1)
    for action in (hide, lambda ctx: ctx.map("m", str, int).get("1")):
        with pytest.raises(keystead.TaskError, match="cannot be read as"):
            after(action, job)
    for state in (b"\x02\x90", b"\x01\x80"):
        job.stored[0] = job.stored[0]._replace(state=state)
        with pytest.raises(keystead.TaskError, match="the state"):
            after(lambda ctx: None, job)


@pytest.mark.parametrize(
    ("hint", "value"),
    [(int, 1.5), (int, True), (int, None), (int, 2**64), (str, Decimal(1)), (Event, Event("1")), (list[int], [object])],
)
def test_a_value_of_another_type_is_not_stored(hint: object, value: object) -> None:
    with pytest.raises(TypeError, match="does not fit the state 'v'"):
        after(lambda ctx: ctx.value("v", hint).set(value))


def test_equal_keys_are_one_entry() -> None:
    for hint, one, other in [
        (Decimal, Decimal("100.0"), 100),
        (float, -0.0, 0),
        (tuple[str, float], ("a", 1), ("a", 1.0)),
    ]:
        entries = after(lambda ctx: None).state(0).map("m", hint, int)
        entries[one], entries[other] = 1, 2
        assert dict(entries) == {one: 2}


def test_a_wake_fires_a_limited_number_of_timers_and_a_row_all() -> None:
    @keystead.process
    def many(ctx: ProcessContext, event: Event) -> Iterator[int]:
        for ms in range(event.v):
            ctx.event_timers.set(at(ms))

    many.on_timer(lambda ctx, timer: [1])
    for value, fired, wake in [(None, 1000, 1000), (0, 1001, NONE)]:
        reply, _ = call(many, [b""], [(0, 1001, NONE), (0, value, 5000)], 0)
        assert (len(reply.outputs[0].times), reply.event_wakes[0]) == (fired, wake)


def test_the_cleanup_of_a_failed_generator_is_undone_too() -> None:
    @keystead.process
    def untidy(ctx: ProcessContext, event: Event) -> Iterator[int]:
        try:
            yield event.v or "zero"
        finally:
            ctx.list("seen", int).append(event.v)

    reply, _ = call(untidy, [b""] * 3, [(0, 0, NONE), (1, 1, NONE), (2, 1, NONE)], 0)
    assert reply.states[0] == b"" and reply.states[1] == reply.states[2]


def test_the_harness_has_a_clock_updates_and_limits() -> None:
    job = Harness().process(delayed, 10)
    job.send("a", Event(1))
    job.advance_clock(9.999)
    job.send("a", Event(2))
    assert job.take() == []
    job.advance_clock(0.001)
    assert job.take() == [("a", 1, None)]
    with pytest.raises(RuntimeError, match="on_time"):
        job.state("a").event_timers.set(at(0))
    job.finish()
    assert job.take() == [("a", 2, None)] and not job.stored

    job = Harness().process(balance, 2)
    with pytest.raises(ValueError, match="bad luck"):
        job.send(("a", 1), Event(13))
    job.send(("a", 1), Event(3), kind="-D")
    assert [it.value for it in job.take() + job.take("kinds")] == [-6, "('a', 1) -D"]

    job = after(lambda ctx: ctx.value("v", int, ttl=1).set(1))
    job.advance_clock(1)
    assert not job.stored
    with pytest.raises(keystead.InvalidRequestError, match="KS1003"):
        after(lambda ctx: ctx.value("v", bytes).set(bytes(10**6)))


@pytest.mark.parametrize(
    "mistake",
    [
        lambda ctx: bool(ctx.value("v", bool)),
        lambda ctx: setattr(ctx.value("v", int), "value", 1),
        lambda ctx: ctx.map("m", int, list[int]).setdefault(1, []).append(1),
        lambda ctx: ctx.value("v", dict[int, int]).set(defaultdict(int)),
        lambda ctx: ctx.value("v", list[str]).set([Decimal(1)]),
        lambda ctx: ctx.value("v", list).set([(1, "a")]),
    ],
)
def test_a_mistake_with_state_is_not_silent(mistake: Callable[[ProcessContext], object]) -> None:
    with pytest.raises((TypeError, AttributeError)):
        after(mistake)


def test_values_that_do_not_equal_their_copies_can_be_stored() -> None:
    @dataclass(eq=False, slots=True)
    class Odd:
        numbers: dict[str, list[float]]

    job = after(lambda ctx: ctx.value("v", Odd).set(Odd({"a": [float("nan"), 2**60 + 1]})))
    assert job.state(0).value("v", Odd).get().numbers["a"][1] == 2.0**60
