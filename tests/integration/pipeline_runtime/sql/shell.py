"""Drives `keystead sql --local` on a pseudo-terminal. The argument is the program."""

import os
import pty
import select
import signal
import sys
import termios


class Shell:
    def __init__(self):
        self.pid, self.terminal = pty.fork()
        if self.pid == 0:
            os.execv(sys.argv[1], [sys.argv[1], "sql", "--local"])
        self.unread = b""
        self.expect("sql> ")

    def expect(self, text):
        while text.encode() not in self.unread:
            if not select.select([self.terminal], [], [], 60)[0]:
                os.kill(self.pid, signal.SIGKILL)
                sys.exit(f"no {text!r} in {self.unread[-2000:]!r}")
            self.unread += os.read(self.terminal, 65536)
        self.unread = self.unread.split(text.encode(), 1)[1]

    def type(self, keys, *answers):
        os.write(self.terminal, keys.encode())
        for answer in answers:
            self.expect(answer)

    def status(self):
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


shell = Shell()
shell.type("CREATE TEMPORARY TABLE ticks (n INT)\r", "  -> ")
shell.type("WITH ('connector' = 'datagen', 'rows-per-second' = '50');\r", "CREATE TABLE", "sql> ")
shell.type("SELECT nn FROM ticks;\r", "KS1001", "line 1", "sql> ")
shell.type("SELECT COUNT(*) AS seen FROM ticks;\r", "changes so far", "\x1b[J", "seen", "changes so far")
shell.type("\x03", "Stopped.", "sql> ")
shell.type("SELECT 6 * 7 AS answer;\r", "42", "1 row", "sql> ")
shell.type("SELECT 'my password';\r", "1 row", "sql> ")
shell.type("\x04")
assert shell.status() == 0

shell = Shell()
shell.type("\x1b[A", "6 * 7")
shell.type("\r", "42", "sql> ")
os.kill(shell.pid, signal.SIGTERM)
assert shell.status() == 0
assert termios.tcgetattr(shell.terminal)[3] & termios.ECHO, "the terminal is left in raw mode"
