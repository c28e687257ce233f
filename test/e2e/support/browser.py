"""Debian's Chromium without a window, and `etcdctl ui` for it to look at.

A program that imports this skips its tests where chromium, its driver or python3-selenium are absent.
"""
import atexit
import base64
import hashlib
import os
import select
import signal
import struct
import subprocess
import time
import zlib

from harness import ETCDCTL, Skip, equal, free_port, which

try:
    from selenium import webdriver
    from selenium.common.exceptions import WebDriverException
    from selenium.webdriver.chrome.service import Service
    from selenium.webdriver.common.by import By
    from selenium.webdriver.common.keys import Keys
except ImportError:
    webdriver = None

WAIT_SECONDS = 60
PHONE = (360, 740)
DESK = (1280, 800)

# The ratio of each text in sight to what is behind it (WCAG 2.2, contrast), for those below `least`.
CONTRAST = """
const context = document.createElement('canvas').getContext('2d', {willReadFrequently: true});
const rgba = (color) => { context.clearRect(0, 0, 1, 1); context.fillStyle = color; context.fillRect(0, 0, 1, 1);
  return [...context.getImageData(0, 0, 1, 1).data]; };
const over = (a, b) => [0, 1, 2].map((i) => a[i] * a[3] / 255 + b[i] * (1 - a[3] / 255)).concat(255);
const ground = (element) => { const own = rgba(getComputedStyle(element).backgroundColor);
  return own[3] === 255 ? own : over(own, element.parentElement ? ground(element.parentElement) : [255, 255, 255, 255]); };
const light = (color) => { const [r, g, b] = color.map((c) => { c /= 255; return c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4; });
  return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
const ratio = (a, b) => { const [x, y] = [light(a), light(b)].sort((p, q) => q - p); return (x + 0.05) / (y + 0.05); };
const poor = [];
const look = (element, color, least, what) => { const behind = ground(element); const is = ratio(over(rgba(color), behind), behind);
  if (is < least) poor.push(`${what} ${element.tagName}.${element.className?.baseVal ?? element.className}: ${is.toFixed(2)}`); };
for (const element of document.querySelectorAll('body *')) {
  const style = getComputedStyle(element);
  if (!element.getClientRects().length || style.visibility === 'hidden') continue;
  const text = [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim() !== '');
  if (text) look(element, element.namespaceURI.endsWith('svg') ? style.fill : style.color, 4.5, 'text');
  if (element.matches('input:not([type=range]), textarea, select')) look(element.parentElement, style.borderTopColor, 3, 'edge');
  if (element.matches('path.line')) look(element.closest('figure'), style.stroke, 3, 'line');
}
return poor;
"""

# A PNG file in base64 as its width, height, the 256 colors that it uses most, and each pixel's nearest.
TO_PALETTE = """
const [png, done] = arguments;
const picture = new Image();
picture.onload = () => {
  const canvas = document.createElement('canvas');
  const {width, height} = Object.assign(canvas, {width: picture.width, height: picture.height});
  const context = canvas.getContext('2d');
  context.drawImage(picture, 0, 0);
  const pixels = new Uint32Array(context.getImageData(0, 0, width, height).data.buffer);
  const uses = new Map();
  for (const pixel of pixels) uses.set(pixel, (uses.get(pixel) ?? 0) + 1);
  const rgb = (pixel) => [pixel & 255, pixel >> 8 & 255, pixel >> 16 & 255];
  const colors = [...uses].sort((a, b) => b[1] - a[1]).slice(0, 256).map(([pixel]) => rgb(pixel));
  const nearest = new Map([...uses.keys()].map((pixel) => {
    const distances = colors.map((color) => color.reduce((sum, part, i) => sum + (part - rgb(pixel)[i]) ** 2, 0));
    return [pixel, distances.indexOf(Math.min(...distances))];
  }));
  let text = '';
  for (const pixel of pixels) text += String.fromCharCode(nearest.get(pixel));
  done([width, height, colors.flat(), btoa(text)]);
};
picture.src = `data:image/png;base64,${png}`;
"""


class Page:
    """One `etcdctl ui`, with the address that it has printed."""

    def __init__(self, endpoints, *flags, port=None):
        self.port = port or free_port()
        command = [ETCDCTL, "--endpoints", endpoints.replace("http://", ""), "ui", "--no-open",
                   "--listen", f"127.0.0.1:{self.port}", *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        atexit.register(self.stop)
        ready, _, _ = select.select([self.process.stdout], [], [], WAIT_SECONDS)
        self.address = self.process.stdout.readline().strip() if ready else ""
        assert self.address.startswith(("http://", "https://")), f"etcdctl ui has printed {self.address!r}"

    def stop(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
            try:
                self.process.wait(5)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        self.process.stdout.close()


class Browser:
    """A browser with one page. What find() and its like look for may come within WAIT_SECONDS."""

    def __init__(self, size=DESK, is_dark=False, trusted=None):
        """`trusted` is the file of a server certificate to accept."""
        if webdriver is None:
            raise Skip("python3-selenium is not installed")
        options = webdriver.ChromeOptions()
        options.binary_location = which("chromium")
        for flag in ("--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
                     "--disable-background-networking", "--disable-component-update", "--disable-default-apps", "--disable-sync",
                     "--disable-features=BackForwardCache",
                     "--force-prefers-reduced-motion", "--hide-scrollbars", *(["--no-sandbox"] if os.getuid() == 0 else [])):
            options.add_argument(flag)
        if trusted:
            key = subprocess.run(["openssl", "x509", "-in", trusted, "-noout", "-pubkey"], capture_output=True, text=True, check=True).stdout
            digest = hashlib.sha256(base64.b64decode("".join(key.splitlines()[1:-1]))).digest()
            options.add_argument(f"--ignore-certificate-errors-spki-list={base64.b64encode(digest).decode()}")
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        self.driver = webdriver.Chrome(service=Service(which("chromedriver"), port=free_port()), options=options)
        atexit.register(self.stop)
        self.address = ""
        self.visits = 0
        self.resize(size)
        self.dark(is_dark)

    def stop(self):
        if self.driver:
            self.driver.quit()
            self.driver = None

    def resize(self, size, scale=1):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": size[0], "height": size[1], "deviceScaleFactor": scale, "mobile": size[0] < 500})

    def dark(self, is_dark):
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [
            {"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}]})

    def open(self, page, fragment=""):
        """The page's first address is good once; those with a fragment come after it."""
        if self.address != page.address:
            self.driver.get(page.address)
            self.address = page.address
            self.complaints()  # of the page that was there: its etcdctl may have ended
        self.go(fragment)

    def go(self, fragment):
        """Shows `#/keys/...` as if it was typed into a new window."""
        origin = self.address.split("/?")[0]
        self.visits += 1  # an address that differs in its fragment only would not load the page again
        self.driver.get(f"{origin}/?visit={self.visits}{fragment}")

    def script(self, text, *args):
        return self.driver.execute_script(text, *args)

    def until(self, what, *args, seconds=WAIT_SECONDS):
        """Runs a function until it gives something true; elements may go while it looks."""
        end = time.monotonic() + seconds
        last = None
        while time.monotonic() < end:
            try:
                found = what(*args)
                if found:
                    return found
            except WebDriverException as why:
                last = why
            time.sleep(0.05)
        raise AssertionError(f"not within {seconds} s: {getattr(what, '__name__', what)} {args} {last or ''}\n{self.text()[:3000]}")

    def find(self, selector, text=None):
        """The first element in sight of a CSS selector, whose text is or begins with the given one."""
        def look():
            for element in self.driver.find_elements(By.CSS_SELECTOR, selector):
                if element.is_displayed() and (text is None or element.text.startswith(text)):
                    return element
            return None
        look.__name__ = f"{selector} {text!r}"
        return self.until(look)

    def click(self, selector, text=None):
        def try_it():
            self.find(selector, text).click()
            return True
        self.until(try_it)

    def text(self, selector="body"):
        return self.script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def shows(self, text, selector="body"):
        def is_there():
            return text in self.text(selector)
        is_there.__name__ = f"{text!r} in {selector}"
        self.until(is_there)

    def keys(self, *keys):
        """Types into what has the focus."""
        for key in keys:
            self.driver.switch_to.active_element.send_keys(getattr(Keys, key, key))

    def picture(self, path):
        """A PNG file with 256 colors, a third as large as one with all."""
        taken = self.driver.get_screenshot_as_base64()
        here = self.driver.current_url
        self.driver.get("about:blank")
        width, height, colors, pixels = self.driver.execute_async_script(TO_PALETTE, taken)
        self.driver.get(here)
        pixels = base64.b64decode(pixels)
        rows = b"".join(b"\0" + pixels[at:at + width] for at in range(0, width * height, width))
        with open(path, "wb") as file:
            file.write(b"\x89PNG\r\n\x1a\n")
            for kind, data in ((b"IHDR", struct.pack(">IIBBBBB", width, height, 8, 3, 0, 0, 0)),
                               (b"PLTE", bytes(colors)), (b"IDAT", zlib.compress(rows, 9)), (b"IEND", b"")):
                file.write(struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data)))

    def complaints(self):
        """What the browser has logged since it was asked last: errors of scripts, breaches of the policy."""
        return [entry["message"] for entry in self.driver.get_log("browser") if entry["level"] == "SEVERE"]

    def check(self, allowed=None):
        """Nothing is wider than the window, no text is faint, and the browser has logged no error but the allowed one."""
        equal(self.script("return document.documentElement.scrollWidth - innerWidth"), 0, "the page scrolls sideways")
        equal(self.script(CONTRAST), [], "contrast")
        equal([line for line in self.complaints() if allowed is None or allowed not in line], [], "the browser's log")
