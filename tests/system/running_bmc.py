"""A Redfish BMC whose node is always on.

usage: running_bmc.py KEY_AND_CERTIFICATE ADDRESS
"""

import signal
import ssl
import sys

from redfish_server import ROOT, Document, RedfishServer, Request, link

RESET = "/Systems/1/Actions/ComputerSystem.Reset"
DOCUMENTS: dict[str, Document] = {
    "": {"Systems": link("/Systems")},
    "/Systems": {"Members": [link("/Systems/1")]},
    "/Systems/1": {
        "Id": "1",
        "PowerState": "On",
        "Actions": {
            "#ComputerSystem.Reset": {
                "target": ROOT + RESET,
                "ResetType@Redfish.AllowableValues": ["On", "ForceOff", "ForceRestart"],
            }
        },
    },
    RESET: {},
}


def respond(request: Request) -> Document | None:
    return DOCUMENTS.get(request.path)


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[1])
RedfishServer((sys.argv[2], 443), tls, respond)
signal.pause()
