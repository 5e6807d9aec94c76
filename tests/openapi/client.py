"""Uses a generated client to define nodes, compare and set an attribute, and power a node on. Started by `run`."""

import ssl
import subprocess
import sys
from pathlib import Path

from collective_api import AuthenticatedClient, models
from collective_api.api.requests import define_nodes, run, set_attributes_if

url, token_file, ca_file = sys.argv[1:]
trust = ssl.create_default_context(cafile=ca_file)
client = AuthenticatedClient(url, token=Path(token_file).read_text().strip(), verify_ssl=trust)

nodes = models.DefineNodesRequest(nodes="n[1-2]", assignments=["bmc=127.0.1.{n1}"])
done = define_nodes.sync(client=client, body=nodes)
assert isinstance(done, models.Done) and done.changed, done

claim = models.SetAttributesIfRequest.from_dict(
    {"target": {"nodes": "n1"}, "conditions": ["custom.owner="], "assignments": ["custom.owner=ci"]}
)
done = set_attributes_if.sync(client=client, body=claim)
assert isinstance(done, models.Done) and done.changed, done
refused = set_attributes_if.sync(client=client, body=claim)
assert isinstance(refused, models.Refused) and refused.error.code == "condition_failed", refused

subprocess.run(["collective", "wait", "--managed"], check=True)
ran = run.sync(client=client, body=models.RunRequest(nodes="n1", action="power", arguments=["on"]))
assert isinstance(ran, models.Ran) and len(ran.results) == 1, ran
print("the generated client works")
