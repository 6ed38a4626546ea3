"""Imitates an Azure key vault, and checks the imitation with Azure's own library.

`key_vault.py PORT CERTIFICATE` serves the vault. `key_vault.py PORT CA NAME` reads a value with the library. Called by
tests/sources/cloud_stores.rs."""

import json
import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlparse

port = int(sys.argv[1])
vault = f"https://127.0.0.1:{port}"
values = {"db-password": "one", "other": "x"}


class Vault(BaseHTTPRequestHandler):
    def answer(self, status, body, headers=()):
        text = json.dumps(body).encode()
        self.send_response(status)
        for name, value in [("Content-Type", "application/json"), ("Content-Length", str(len(text))), *headers]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text)

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()

    def do_POST(self):
        form = parse_qs(self.body())
        if self.path != "/tenant/oauth2/v2.0/token" or form.get("client_secret") != ["s3cret/+"]:
            return self.answer(401, {"error": "invalid_client", "error_description": "AADSTS7000215: Invalid secret"})
        self.answer(200, {"token_type": "Bearer", "access_token": "good", "expires_in": 3599})

    def do_GET(self):
        where = urlparse(self.path)
        if self.headers.get("Authorization") != "Bearer good":
            challenge = f'Bearer authorization="{vault}/tenant", resource="https://vault.azure.net"'
            return self.answer(401, {"error": {"code": "Unauthorized"}}, [("WWW-Authenticate", challenge)])
        if "api-version" not in parse_qs(where.query):
            return self.answer(400, {"error": {"code": "BadParameter", "message": "api-version"}})
        name = where.path.removeprefix("/secrets").strip("/")
        if not name:
            # Return one entry per page, and an empty last page.
            at = int(parse_qs(where.query).get("$skiptoken", ["0"])[0])
            names = sorted(values)
            link = f"{vault}/secrets?api-version=7.4&$skiptoken={at + 1}" if at < len(names) else None
            page = [{"id": f"{vault}/secrets/{entry}", "attributes": {"enabled": True}} for entry in names[at : at + 1]]
            return self.answer(200, {"value": page, "nextLink": link})
        if name not in values:
            return self.answer(404, {"error": {"code": "SecretNotFound", "message": name}})
        attributes = {"enabled": True, "created": int(time.time()), "updated": int(time.time())}
        self.answer(200, {"value": values[name], "id": f"{vault}/secrets/{name}/1", "attributes": attributes})

    def log_message(self, *_):
        pass


if len(sys.argv) == 3:
    server = HTTPServer(("127.0.0.1", port), Vault)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[2])
    # Do the TLS handshake at the first read of a connection, not in accept().
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.serve_forever()
else:
    from azure.core.credentials import AccessToken
    from azure.keyvault.secrets import SecretClient

    class Login:
        def get_token(self, *_, **__):
            return AccessToken("good", int(time.time()) + 3599)

    client = SecretClient(
        vault, Login(), verify_challenge_resource=False, api_version="7.4", connection_verify=sys.argv[2]
    )
    names = [secret.name for secret in client.list_properties_of_secrets()]
    print(client.get_secret(sys.argv[3]).value, *names)
