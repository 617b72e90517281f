"""Opens a page in headless Chromium, and uses it as a user does.

    browser.py FILE <STEPS

FILE has the URL. That may contain a token, which other users could read in a process's arguments.
Each line is a step. $NAME stands for a variable of the environment.

    until JS        waits until the expression is true; it may use the functions of HELPERS
    define JS       adds a declaration to these functions
    type TEXT       types into the element that has the focus
    paste TEXT      replaces the text of that element, without a key
    press KEY       presses Tab, Enter, Space or ArrowDown
    width PIXELS    sets the width of the window
    scheme NAME     prefers the light or the dark colours
    visit FILE      goes to the URL in another file, at the same server
    run LINE        runs a line of shell
    keep LINE       names a line of shell, which each check of `kept` runs for its output
    save FILE JS    writes the value of the expression to a file
    shot FILE       saves the whole page as PNG

It fails if the page throws an exception, breaks its Content-Security-Policy, or asks another server
than that of FILE. The browser resolves no name, and has no port: it is driven through two pipes.
$CHROMIUM names the program.
"""

import base64
import json
import os
import select
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any
from urllib.parse import urldefrag

PATIENCE_S = 60
CHECK_S = 0.05
KEYS = {"Tab": (9, ""), "Enter": (13, "\r"), "Space": (32, " "), "ArrowDown": (40, "")}
OPTIONS = """--headless --remote-debugging-pipe --disable-gpu --disable-quic --no-first-run
    --disable-background-networking --disable-component-update --disable-sync --disable-extensions
    --disable-breakpad --disable-dev-shm-usage --no-proxy-server --password-store=basic
    --hide-scrollbars""".split()
NO_NAMES = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
HELPERS = """
    const all = (css) => [...document.querySelectorAll(css)];
    const text = (css) => all(css)[0]?.textContent ?? "";
    // The first line of one cell of each row, sorted.
    const column = (css, number) =>
        all(`${css} td:nth-child(${number})`).map((cell) => cell.firstChild.textContent).sort();
"""


def read_url(path: str) -> str:
    return Path(path).read_text(encoding="utf-8").strip()


class Browser:
    """One tab, by the DevTools protocol."""

    def __init__(self, url: str, home: str) -> None:
        self.url = url
        self.calls = 0
        self.kept_line = self.kept = ""
        self.helpers = HELPERS
        self.received = b""
        self.session: dict[str, str] = {}
        self.mistakes: list[str] = []
        command = [os.environ.get("CHROMIUM", "chromium"), *OPTIONS, NO_NAMES]
        if os.geteuid() == 0:
            command.append("--no-sandbox")  # root cannot have one
        places = dict.fromkeys(["HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"], home)
        buses = {f"DBUS_{bus}_BUS_ADDRESS": "disabled:" for bus in ("SESSION", "SYSTEM")}
        self.process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >"$HOME/log" 2>&1', "sh", *command,
             f"--user-data-dir={home}/profile", "about:blank"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env={**os.environ, **places, **buses})
        self.log = f"{home}/log"

    def open(self) -> None:
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        for domain in ("Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.step("width", "1200")
        self.call("Page.navigate", url=self.url)
        self.step("until", "location.protocol === 'http:' && document.readyState === 'complete'")

    def close(self) -> None:
        """Chromium ends when its pipe does."""
        try:
            self.process.communicate(timeout=PATIENCE_S)
        finally:
            self.process.kill()

    def receive(self) -> Any:
        assert self.process.stdout
        while b"\0" not in self.received:
            ready = select.select([self.process.stdout], [], [], PATIENCE_S)[0]
            more = os.read(self.process.stdout.fileno(), 1 << 20) if ready else b""
            if not more:
                with open(self.log, encoding="utf-8", errors="replace") as log:
                    sys.exit(f"Chromium does not answer; `make deps-ci` installs it\n{log.read()}")
            self.received += more
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def observe(self, event: str, details: Any) -> None:
        if event == "Network.requestWillBeSent":
            wrong = not details["request"]["url"].startswith((urldefrag(self.url).url, "data:"))
        elif event == "Log.entryAdded":
            wrong = details["entry"]["source"] == "security"
        else:
            wrong = event == "Runtime.exceptionThrown"
        if wrong:
            self.mistakes.append(f"{event}: {details}")

    def call(self, method: str, **params: Any) -> Any:
        assert self.process.stdin
        self.calls += 1
        request = {"id": self.calls, "method": method, "params": params, **self.session}
        self.process.stdin.write(json.dumps(request).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.calls:
            self.observe(message.get("method"), message.get("params"))
        if "error" in message:
            sys.exit(f"{method}: {message['error']}")
        return message["result"]

    def evaluate(self, expression: str) -> Any:
        if "kept" in expression:
            self.kept = subprocess.check_output(self.kept_line, shell=True, text=True).rstrip("\n")
        kept = f"const kept = {json.dumps(self.kept)};"
        answer = self.call("Runtime.evaluate", returnByValue=True,
                           expression=f"{{ {self.helpers} {kept} {expression} }}")
        if "exceptionDetails" in answer:
            sys.exit(f"{expression}: {answer['result'].get('description')}")
        return answer["result"].get("value")

    def until(self, expression: str) -> None:
        end = time.monotonic() + PATIENCE_S
        while not self.evaluate(f"Boolean({expression})") and not self.mistakes:
            if time.monotonic() > end:
                page = self.evaluate("document.body.innerText")
                sys.exit(f"never true: {expression}\nkept: {self.kept}\n{page}")
            time.sleep(CHECK_S)

    def shot(self, path: str) -> None:
        width, height = self.evaluate("[innerWidth, document.documentElement.offsetHeight]")
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
        picture = self.call("Page.captureScreenshot", captureBeyondViewport=True, clip=clip)
        with open(path, "wb") as file:
            file.write(base64.b64decode(picture["data"]))

    def step(self, name: str, argument: str) -> None:
        if name == "until":
            self.until(argument)
        elif name == "define":
            self.helpers += f"{argument};"
        elif name == "type":
            self.call("Input.insertText", text=argument)
        elif name == "paste":
            self.evaluate("document.activeElement.select()")
            self.step("type", argument)
        elif name == "press":
            code, text = KEYS[argument]
            for kind in ("keyDown", "keyUp"):
                self.call("Input.dispatchKeyEvent", type=kind, key=text.strip("\r") or argument,
                          windowsVirtualKeyCode=code, text=text)
        elif name == "width":
            self.call("Emulation.setDeviceMetricsOverride", width=int(argument), height=800,
                      deviceScaleFactor=1, mobile=False)
        elif name == "scheme":
            self.call("Emulation.setEmulatedMedia",
                      features=[{"name": "prefers-color-scheme", "value": argument}])
        elif name == "visit":
            self.call("Page.navigate", url=read_url(argument))
        elif name == "run":
            subprocess.run(argument, shell=True, check=True)
        elif name == "keep":
            self.kept_line = argument
        elif name == "save":
            path, expression = argument.split(" ", 1)
            with open(path, "w", encoding="utf-8") as file:
                file.write(self.evaluate(expression))
        elif name == "shot":
            self.shot(argument)
        else:
            sys.exit(f"there is no step {name}")
        if self.mistakes:
            sys.exit("\n".join(self.mistakes))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    steps = os.path.expandvars(sys.stdin.read()).splitlines()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        browser = Browser(read_url(sys.argv[1]), home)
        try:
            browser.open()
            for step in steps:
                browser.step(*step.split(" ", 1))
        finally:
            browser.close()


if __name__ == "__main__":
    main()
