"""Compares every graph algorithm with NetworkX, on real peers of which one is killed and replaced during each job.

Usage: agreement.py BINARY. The graphs are a generated one, and that of ../shared/data/retail.csv if it is there.
"""

import csv
import json
import math
import random
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import igraph
import networkx as nx

RETAIL = Path(__file__).resolve().parents[3] / "shared/data/retail.csv"
Row = dict[str, Any]


class Grid:
    """Three peers. Clients know all that have ever run."""

    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        self.peers: dict[str, subprocess.Popen[bytes]] = {}
        self.addresses = [free_address() for _ in range(3)]

    def start(self, address: str) -> None:
        name = address.replace("127.0.0.1:", "n")
        options = ["--listen", address, "--seeds", ",".join(self.addresses), "--data", str(self.folder / name)]
        with (self.folder / f"{name}.log").open("w") as log:
            self.peers[name] = subprocess.Popen([self.binary, "start", *options], stdout=log, stderr=log)

    def command(self, *arguments: str) -> list[str]:
        return [self.binary, *arguments, "--endpoint", ",".join(self.addresses), "--timeout", "60"]

    def run(self, *arguments: str) -> str:
        return subprocess.run(self.command(*arguments), check=True, text=True, stdout=subprocess.PIPE).stdout

    def through_faults(self, *arguments: str) -> tuple[list[Row], bool]:
        """A job's rows, and whether it was still running at the kill."""
        with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as progress:
            job = subprocess.Popen(self.command("graph", *arguments, "--json"), stdout=out, stderr=progress)
            while job.poll() is None and '"running"' not in self.run("pipeline", "list", "--json"):
                pass
            time.sleep(random.uniform(0, 0.3))
            name = next(iter(self.peers))
            victim = self.peers.pop(name)
            victim.kill()
            was_running = victim.wait() < 0 and out.tell() == 0 and job.poll() is None
            self.addresses = [*self.addresses[1:], free_address()]
            self.start(self.addresses[-1])
            while self.addresses[-1] not in self.run("members", "--json"):
                time.sleep(0.05)
            self.run("remove", name)
            status = job.wait(600)
            out.seek(0), progress.seek(0)
            assert status == 0, progress.read()
            self.run("members", "--wait", "120")
            return [json.loads(line) for line in out], was_running


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def propagate_labels(graph: nx.Graph) -> dict[Any, Any]:
    """Ten iterations of the rule of LDBC Graphalytics."""
    labels = {vertex: vertex for vertex in graph}
    for _ in range(10):
        counts = {vertex: Counter(labels[other] for other in nx.all_neighbors(graph, vertex)) for vertex in graph}
        labels = {vertex: min(seen, key=lambda label: (-seen[label], label)) for vertex, seen in counts.items()}
    return labels


def cases(graph: nx.Graph, weight: list[str]) -> Iterator[tuple[list[str], dict[Any, Any]]]:
    """Each command with the values of its rows, by their first column. A triangle is all of its row."""
    plain, start = graph.to_undirected(), max(graph, key=graph.degree)
    both = graph.to_directed()
    yield ["degrees"], {vertex: (both.out_degree(vertex), both.in_degree(vertex)) for vertex in graph}
    yield ["pagerank", "--tolerance", "1e-12"], nx.pagerank(graph, weight=None, tol=1e-17, max_iter=1000)
    parts = ((part, min(part)) for part in nx.connected_components(plain))
    yield ["connected-components"], {vertex: least for part, least in parts for vertex in part}
    yield ["label-propagation"], propagate_labels(graph)
    yield ["shortest-paths", "--start", str(start), *weight], nx.single_source_dijkstra_path_length(graph, start)
    yield ["triangle-count"], nx.triangles(plain)
    yield ["clustering-coefficient"], nx.clustering(plain)
    other = igraph.Graph.TupleList(plain.edges)
    names = other.vs["name"]
    yield ["triangles"], {tuple(sorted(names[at] for at in corners)): () for corners in other.list_triangles()}


def compare(algorithm: str, rows: list[Row], expected: dict[Any, Any], graph: nx.Graph) -> None:
    cells = [tuple(row.values()) for row in rows]
    if algorithm == "triangles":
        found: dict[Any, Any] = dict.fromkeys(cells, ())
    else:
        found = {row[0]: row[1:] if algorithm == "degrees" else row[1] for row in cells}
    assert len(found) == len(rows) and found.keys() == expected.keys(), f"{len(rows)} rows, not {len(expected)}"
    for key, value in found.items():
        is_close = isinstance(value, float) and math.isclose(value, expected[key], rel_tol=1e-7)
        assert is_close or value == expected[key], f"{key} has {value}, not {expected[key]}"
    for vertex, distance, previous in cells if algorithm == "shortest-paths" else []:
        assert previous is None or found[previous] + graph[previous][vertex].get("weight", 1) == distance, vertex


def inputs(folder: Path) -> Iterator[tuple[str, nx.Graph, list[str], list[str]]]:
    """Each graph, with the options that read it and those for its weights."""
    random.seed(1)
    edges = igraph.Graph.Static_Power_Law(60_000, 300_000, 2.1, 2.3).get_edgelist()
    weighted = [(source, target, random.randint(0, 40) / 4) for source, target in edges]
    path, graph = folder / "edges.csv", nx.DiGraph()
    path.write_text("source,target,km\n" + "".join(f"{source},{target},{km}\n" for source, target, km in weighted))
    graph.add_weighted_edges_from(weighted)
    yield "power law", graph, ["--file", str(path), "--integers"], ["--weight", "km"]
    if not RETAIL.exists():
        print(f"skipped: the retail graph needs {RETAIL.name} in ../shared/data")
        return
    with RETAIL.open(newline="") as file:
        lines = [line for line in csv.DictReader(file) if line["CustomerID"]]
    graph = nx.Graph((f"CustomerID:{line['CustomerID']}", f"StockCode:{line['StockCode']}") for line in lines)
    ends = ["--source", "CustomerID", "--target", "StockCode", "--bipartite", "--undirected", "--distinct-edges"]
    # With many blocks, a small graph takes long enough for a fault.
    yield "retail", graph, ["--file", str(RETAIL), *ends, "--blocks", "96"], []


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        grid, struck = Grid(sys.argv[1], Path(folder)), []
        try:
            for address in grid.addresses:
                grid.start(address)
            grid.run("members", "--wait", "120")
            for name, graph, options, weight in inputs(Path(folder)):
                for command, expected in cases(graph, weight):
                    rows, was_running = grid.through_faults(*command, *options)
                    compare(command[0], rows, expected, graph)
                    struck.append(was_running)
                    print(f"{name}, {command[0]}: {len(rows)} rows agree; killed in time: {was_running}", flush=True)
        finally:
            for peer in grid.peers.values():
                peer.kill()
                peer.wait()
        assert 2 * sum(struck) > len(struck), "most jobs had ended before the kill"


if __name__ == "__main__":
    main()
