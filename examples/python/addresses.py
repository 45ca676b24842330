"""Where the server is."""

import os

KAFKA = os.environ.get("SHOP_KAFKA", "127.0.0.1:9092")
HTTP = os.environ.get("SHOP_HTTP", "http://127.0.0.1:9293")
