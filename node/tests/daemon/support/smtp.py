"""An SMTP server that requires TLS and a login. Appends each message to a file as one line of JSON."""

import email.policy
import json
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

port, directory, tls = int(sys.argv[1]), sys.argv[2], sys.argv[3]


class Handler:
    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.strict)
        record = [envelope.rcpt_tos, message["subject"], message.get_content()]
        with open(f"{directory}/messages", "a") as file:
            file.write(json.dumps(record) + "\n")
        return "250 OK"


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=(login.login, login.password) == (b"bng", b"smtp-password"), handled=False)


context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
context.load_cert_chain(f"{directory}/server.pem")
options = {
    "starttls": {"tls_context": context, "require_starttls": True},
    "implicit": {"ssl_context": context, "auth_require_tls": False},
    "none": {"auth_require_tls": False},
}[tls]
Controller(Handler(), "127.0.0.1", port, ready_timeout=60, server_hostname="smtp.test", authenticator=authenticate, auth_required=True, **options).start()
open(f"{directory}/messages", "a").close()
sys.stdin.read()
