"""Chromium, and a user who works in it by mouse or by keyboard."""

import shutil

import httpx
import pytest
from playwright.sync_api import expect, sync_playwright

expect.set_options(timeout=60_000)


@pytest.fixture(scope="module")
def browser():
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"))


@pytest.fixture
def page(browser):
    """A tab. The test fails after a dialog, a script error, a violated policy or a request to another origin."""
    context = browser.new_context(viewport={"width": 1280, "height": 760})
    page, faults, origins = context.new_page(), [], set()
    page.set_default_timeout(60_000)
    page.on("dialog", lambda dialog: (faults.append(dialog.message), dialog.dismiss()))
    page.on("pageerror", lambda error: faults.append(error.stack))
    page.on("console", lambda line: ("Policy" in line.text or "Trusted" in line.text) and faults.append(line.text))
    page.on("request", lambda request: origins.add(httpx.URL(request.url).netloc))
    yield page
    context.close()
    assert faults == [] and len(origins) == 1


class Mouse:
    name = "mouse"

    def __init__(self, page):
        self.page = page

    def scope(self):
        """An open dialog takes all input."""
        dialog = self.page.get_by_role("dialog")
        return dialog if dialog.count() else self.page

    def use(self, target):
        target.click()

    def write(self, target, text):
        target.fill(text)

    def choose(self, label, option):
        self.scope().get_by_role("combobox", name=label).select_option(option)

    def fill(self, label, text):
        self.write(self.scope().get_by_label(label, exact=True), text)

    def press(self, name):
        """After the last button of a dialog, it waits until the dialog has closed."""
        is_in_dialog = self.scope() is not self.page
        self.use(self.scope().get_by_role("button", name=name, exact=True))
        if is_in_dialog and name != "Preview":
            expect(self.page.locator("dialog")).to_have_count(0)

    def open(self, name, within="main"):
        """Follows a link to the page of this name."""
        self.use(self.page.locator(within).get_by_role("link", name=name, exact=True).first)
        expect(self.page.get_by_role("heading", level=1)).to_have_text(name)

    def go(self, name):
        self.open(name, within="header")

    def tab(self, name):
        link = self.page.locator(".tabs").get_by_role("link", name=name)
        self.use(link)
        expect(link).to_have_attribute("aria-current", "page")

    def open_first_row(self, label):
        self.table(label).get_by_role("cell").nth(2).click()

    def download(self, name):
        with self.page.expect_download() as download:
            self.use(self.page.get_by_role("link", name=name, exact=True))
        return download.value.path()

    def table(self, label):
        return self.page.get_by_role("region", name=label, exact=True)

    def sees(self, text):
        expect(self.page.get_by_text(text).first).to_be_visible()

    def sees_titles(self, label, titles):
        expect(self.table(label).locator("th")).to_have_text(titles)

    def sees_column(self, label, title, texts):
        """The place of the column is part of the path, because a new table can have other columns."""
        heading = f'ancestor::table//th[.="{title}"]'
        cells = f"xpath=.//td[{heading}][position() = count({heading}/preceding-sibling::th) + 1]"
        expect(self.table(label).locator(cells)).to_have_text(texts)


class Keyboard(Mouse):
    name = "keyboard"

    def reach(self, target):
        """Presses Tab until this control has the focus."""
        for _ in range(200):
            if target.evaluate("it => it === document.activeElement"):
                return
            self.page.keyboard.press("Tab")
        pytest.fail(f"Tab does not reach {target}")

    def use(self, target):
        self.reach(target)
        self.page.keyboard.press("Enter")

    def write(self, target, text):
        self.reach(target)
        self.page.keyboard.press("Control+A")
        self.page.keyboard.insert_text(text)

    def choose(self, label, option):
        self.reach(self.scope().get_by_role("combobox", name=label))
        self.page.keyboard.type(option)

    def open_first_row(self, _label):
        self.page.keyboard.type("j\n")
