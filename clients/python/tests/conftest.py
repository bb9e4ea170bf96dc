"""Fixtures: one grid of three peers that most tests share. The binary is named by the variable KEYSTEAD."""

import asyncio
import inspect
import os
import uuid
from collections.abc import Iterator

import pytest
from peers import TIMEOUT, Peers, Proxy

import keystead

# One for all tests: gRPC ends a cancelled call later, and reports an error to the next loop if its own is closed.
LOOP = asyncio.new_event_loop()


def pytest_configure() -> None:
    # The developer's own endpoint and credentials must not reach the tests.
    for variable in [variable for variable in os.environ if variable.startswith("KEYSTEAD_")]:
        del os.environ[variable]


def pytest_unconfigure() -> None:
    LOOP.close()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Runs an `async def` test, which also fails if the loop reports an error or a task never ends."""
    if not inspect.iscoroutinefunction(test := pyfuncitem.obj):
        return None
    reported = []

    async def run() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context))
        arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
        await asyncio.wait_for(test(**arguments), 2 * TIMEOUT)
        if others := asyncio.all_tasks() - {asyncio.current_task()}:
            _, pending = await asyncio.wait(others, timeout=TIMEOUT)
            assert not pending

    LOOP.run_until_complete(run())
    assert reported == []
    return True


@pytest.fixture(scope="session")
def peers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    with Peers(tmp_path_factory.mktemp("grid")) as peers:
        yield peers


@pytest.fixture(scope="session")
def grid(peers: Peers) -> Iterator[keystead.Client]:
    with keystead.connect(peers.endpoints, timeout=TIMEOUT) as grid:
        yield grid


@pytest.fixture
def name() -> str:
    """A name for a map or pipeline that no other test uses."""
    return f"t{uuid.uuid4().hex[:12]}"


@pytest.fixture
def tally(grid: keystead.Client, name: str) -> Iterator[keystead.Pipeline]:
    pipeline = grid.launch("tally", name=name)
    yield pipeline
    pipeline.cancel()


@pytest.fixture
def proxy(peers: Peers) -> Iterator[Proxy]:
    proxy = Proxy(peers.addresses[0])
    yield proxy
    proxy.close()


@pytest.fixture
def proxied(proxy: Proxy) -> Iterator[keystead.Client]:
    """A client that reaches the grid only through the proxy."""
    with keystead.connect(proxy.address, timeout=TIMEOUT, discover=False) as grid:
        yield grid
