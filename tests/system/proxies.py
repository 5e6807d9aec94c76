#!/usr/bin/env python3
"""Tries the client through the real nginx and HAProxy, each with a name-based site and a short timeout.

    BIN=target/release tests/system/proxies.py        as root
"""

from pathlib import Path

from sandbox import (
    attempt,
    create_certificate,
    enter,
    run,
    spawn,
    start_member,
    wait_until,
    write,
)

INDETERMINATE = 109
NGINX = """daemon off; user root; pid /run/nginx.pid; events {}
http {
    access_log off; ssl_certificate proxy.pem; ssl_certificate_key proxy.pem;
    server { listen 127.0.0.2:443 ssl default_server; return 404; }
    server {
        listen 127.0.0.2:443 ssl; server_name nginx.test;
        location / { proxy_pass https://127.0.0.1:7464; proxy_read_timeout 8s; }
        location /v1/events/ { proxy_pass https://127.0.0.1:7464; proxy_read_timeout 1h; }
    }
}
"""
HAPROXY = """listen collective
    mode http
    bind 127.0.0.3:443 ssl crt proxy.pem
    timeout connect 8s
    timeout client 1m
    timeout server 8s
    http-request deny unless { hdr(host) haproxy.test }
    server mgt1 127.0.0.1:7464 ssl verify none
"""


def try_proxy(name: str, fingerprint: str) -> None:
    token = run(f"collective token create {name} all")
    client = f"COLLECTIVE_API_TOKEN={token} COLLECTIVE_FINGERPRINT={fingerprint} collective --host {name}.test:443"
    wait_until(f"{name} passes requests on", lambda: attempt(f"{client} show").returncode == 0)
    spawn(f"{name}-events", f"curl -skN --oauth2-bearer {token} https://{name}.test/v1/events/stream?after=0")
    run(f"{client} node define {name} && {client} wait --managed")
    wait_until("an event arrives", lambda: "data:" in Path(f"{name}-events.log").read_text())
    run(f"{client} run -y {name} slow", INDETERMINATE)
    assert Path("calls").read_text().split().count(name) == 1
    print(f"{name}: ok")


if __name__ == "__main__":
    enter("nginx", "haproxy", "openssl", "curl")
    write("hosts", "127.0.0.1 localhost\n127.0.0.2 nginx.test\n127.0.0.3 haproxy.test\n")
    run("mount --bind hosts /etc/hosts && mount -t tmpfs tmpfs /var/lib/nginx")
    write("mgt1/actions.d/slow.toml", 'command = ["sh", "-c", "echo $COLLECTIVE_NODE >>$HOME/calls; sleep 600"]\ntimeout = "10m"\n')
    start_member('https = "127.0.0.1:7464"\n')
    pin = create_certificate("proxy")
    spawn("nginx", f"nginx -e stderr -c {write('nginx.conf', NGINX)}")
    spawn("haproxy", f"haproxy -db -f {write('haproxy.cfg', HAPROXY)}")
    for proxy in ("nginx", "haproxy"):
        try_proxy(proxy, pin)
