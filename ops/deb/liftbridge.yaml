# `liftbridged --settings` lists every setting. Check a change before you reload or restart the service:
#   runuser -u liftbridge -- liftbridged --check-config --config /etc/liftbridge/liftbridge.yaml

# The service can write only here. Another directory needs `ReadWritePaths=` in `systemctl edit liftbridge`.
data.dir: /var/lib/liftbridge

# Only programs on this machine can connect. Set up TLS and logins before you listen on other addresses.
listen: 127.0.0.1:9292
http.listen: 127.0.0.1:9293
