"""Headless Chromium in a zone other than UTC, operated by keyboard only."""

import atexit
import contextlib
import functools
import os
import shutil
import tempfile
from pathlib import Path
from urllib.parse import quote

from selenium import webdriver
from selenium.webdriver import Keys

from tests.console.nodes import until

ZONE = "Europe/Berlin"
# The words in tables that lie on more than one line. Longer ones may break.
BROKEN_WORDS = """
    const [walker, range, broken] = [document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), new Range(), []];
    for (let node; (node = walker.nextNode()); ) {
        for (const word of node.parentElement.closest('table') ? node.data.matchAll(/\\S+/g) : []) {
            range.setStart(node, word.index);
            range.setEnd(node, word.index + word[0].length);
            const boxes = [...range.getClientRects()];
            if (word[0].length <= 64 && boxes.some((box) => box.top >= boxes[0].bottom - 1)) broken.push(word[0]);
        }
    }
    return broken;"""


@functools.cache
def shared_browser():
    return Browser()


class Browser:
    def __init__(self):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        options.accept_insecure_certs = True
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        for flag in ["headless", "no-sandbox", "disable-gpu", "disable-dev-shm-usage", "no-proxy-server", "window-size=1280,1000"]:
            options.add_argument(f"--{flag}")
        options.add_argument("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        self.driver = webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver")))
        self.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ZONE})
        self.run = self.driver.execute_script
        atexit.register(self.driver.quit)

    def open(self, node, *path):
        address = node.url + "#/" + "/".join(quote(part, safe="") for part in path)
        if self.driver.current_url == address:
            self.driver.refresh()
        else:
            self.driver.get(address)

    def text(self, selector="body"):
        return self.run("return [...document.querySelectorAll(arguments[0])].map(e => e.innerText).join('\\n')", selector)

    def see(self, *texts, within="body"):
        def is_shown():
            text = self.text(within)
            return all(part in text for part in texts) and not self.run("return !!document.querySelector('[aria-busy=true]')")

        until(is_shown, lambda: f"{texts} is not in: {self.text()}")

    def keys(self, *keys):
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def focus(self, name):
        """Focuses the control with this label, text or name. It must be reachable with the Tab key."""
        script = """
            const all = [...(document.querySelector('dialog[open]') ?? document).querySelectorAll('*')];
            const found = all.find(e => e.tabIndex >= 0 && [e.ariaLabel, e.textContent, e.name].includes(arguments[0]));
            found?.focus();
            found?.select?.();
            return found === document.activeElement;"""
        until(lambda: self.run(script, name), lambda: f"no control {name} in: {self.text()}")

    def press(self, name, key=Keys.ENTER):
        self.focus(name)
        self.keys(key)

    def type(self, **fields):
        for name, text in fields.items():
            self.press(name, text or Keys.DELETE)

    def confirm(self, name):
        self.press(name)
        until(lambda: not self.text("dialog"), self.text)

    def choose(self, name, option):
        """Uses the arrow keys, because a list forgets the letters that were typed after a pause of a second."""
        self.focus(name)
        script = "const list = document.activeElement; return [...list.options].findIndex(o => o.value === arguments[0]) - list.selectedIndex"
        steps = self.run(script, option)
        self.keys(*[Keys.DOWN if steps > 0 else Keys.UP] * abs(steps))
        until(lambda: self.run("return document.activeElement.value") == option, self.text)

    def download(self, name, file):
        """Presses the control, and returns the text of the file that the browser saves."""
        with tempfile.TemporaryDirectory(prefix="thalweg-") as directory:
            self.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": directory})
            self.press(name)
            until(lambda: os.listdir(directory) == [file] and Path(directory, file).stat().st_size, self.text)
            return Path(directory, file).read_text()

    @contextlib.contextmanager
    def window(self, width, height):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": True})
        try:
            yield
        finally:
            self.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})

    def shows_whole(self, selector):
        """Whether the first such element is inside the window, with nothing cut off."""
        script = """
            const e = document.querySelector(arguments[0]), box = e.getBoundingClientRect();
            return box.height > 0 && box.right <= visualViewport.width && box.bottom + scrollY <= visualViewport.height
                && visualViewport.scale === 1 && e.scrollWidth <= e.clientWidth && e.scrollHeight <= e.clientHeight;"""
        return self.run(script, selector)

    def check(self, name):
        """Fails after a script error, a policy violation, injected markup or a broken word. Saves screenshots to $CONSOLE_SHOTS."""
        log = self.driver.get_log("browser")
        errors = [entry for entry in log if not (entry["source"] == "network" and "/api/v1/" in entry["message"])]
        assert not errors, errors
        assert not self.run("return !!document.querySelector('b, img[onerror]')"), "markup became elements"
        text = self.text()
        assert not any(word in text for word in ["undefined", "NaN", "[object"]), text
        assert self.run("return document.documentElement.scrollWidth <= innerWidth"), "the page is wider than the window"
        assert self.run("return innerWidth") < 800 or not (broken := self.run(BROKEN_WORDS)), broken
        for scheme in ["dark", "light"] if "CONSOLE_SHOTS" in os.environ else []:
            self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})
            self.driver.save_screenshot(f"{os.environ['CONSOLE_SHOTS']}/{name}-{scheme}.png")
        if "CONSOLE_SHOTS" in os.environ:
            with self.window(375, 667):
                self.driver.save_screenshot(f"{os.environ['CONSOLE_SHOTS']}/{name}-narrow.png")
