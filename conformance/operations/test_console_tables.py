"""Iceberg tables in the console."""

from observing.browser import Mouse, browser, page  # noqa: F401
from server import wait_until


def test_a_table_is_created_changed_moved_and_deleted(page, new_server, folder):  # noqa: F811
    server = new_server(settings=folder.settings)
    server.start()
    server.create("weather")
    server.admin("publish", "weather", '{"id":1,"<b>":2}')
    user = Mouse(page)
    page.goto(f"{server.url}/console/#tables")
    user.press("Create a table")
    for label, text in {
        "Stream": "weather",
        "Time between rounds": "1h",
        "Fix the type of a column": "id:long",
    }.items():
        user.fill(label, text)
    user.press("Create")
    user.sees_column("Summary", "Rows", ["1"])
    user.sees("<b>")
    user.sees(f"{server.url}/iceberg")

    user.press("Change")
    user.fill("Drop days older than", "30d")
    user.press("Change")
    settings = server.shown("tables", "describe", "weather")["settings"]
    assert settings.items() >= {"every": "1h", "keep": "30d", "columns": {"id": "long"}}.items()
    user.press("Skip messages")
    user.fill("To an offset, a time or end", "end")
    user.press("Skip")

    user.go("Tables")
    user.open("weather")
    user.press("Delete")
    user.fill("Type its name", "weather")
    user.press("Delete")
    user.sees("No tables.")
    wait_until(lambda: not any("/tables/" in name for name in folder.names()), "the removal of the files")
