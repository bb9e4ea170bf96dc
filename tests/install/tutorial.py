"""Follows docs/TUTORIAL.md with the `keystead` and `pip` on the PATH. .ci/install runs it: tutorial.py PAGE."""

import contextlib
import importlib
import re
import shlex
import subprocess
import sys
from pathlib import Path

from terminal import dev

STEP = re.compile(r"^```(?P<language>\w+)\n(?P<code>.*?)^```|Type\s+`kill (?P<peer>\d+)`", re.MULTILINE | re.DOTALL)


def follow(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    program: dict[str, object] = {"__name__": "__main__"}
    terminal, has_killed, blocks_after_kill = None, False, 0
    with contextlib.ExitStack() as stack:
        for step in STEP.finditer(text):
            if step["language"] == "sh":
                for line in step["code"].splitlines():
                    print(f"$ {line}", flush=True)
                    if line.startswith("keystead dev"):
                        terminal = stack.enter_context(dev(shlex.split(line)))
                    else:
                        subprocess.run(line, shell=True, check=True)
                importlib.invalidate_caches()
            elif step["language"] == "python":
                # With this padding, a traceback shows the page's lines.
                padding = "\n" * text.count("\n", 0, step.start("code"))
                print(f"running the block at {page.name}:{len(padding) + 1}", flush=True)
                exec(compile(padding + step["code"], page, "exec"), program)
                blocks_after_kill += has_killed
            else:
                assert terminal and step["peer"], f"cannot follow this step: {step[0]}"
                print(f"typing kill {step['peer']}", flush=True)
                terminal.type(f"kill {step['peer']}")
                terminal.wait_for(rf"n{step['peer']} +\S+ +dead")
                has_killed = True
    assert blocks_after_kill > 0, "the page has no code after a peer is killed"


if __name__ == "__main__":
    follow(Path(sys.argv[1]))
