"""Uses a generated client for requests, and for nodes and jobs as resources. Started by `run`."""

import ssl
import subprocess
import sys
from pathlib import Path

from collective_api import AuthenticatedClient, models
from collective_api.api.jobs import create_job, get_job
from collective_api.api.nodes import (
    delete_node,
    get_node,
    get_nodes,
    patch_node,
    put_node,
)
from collective_api.api.requests import (
    define_nodes,
    remove_nodes,
    run,
    set_attributes_if,
)
from collective_api.types import UNSET

url, token_file, ca_file = sys.argv[1:]
trust = ssl.create_default_context(cafile=ca_file)
client = AuthenticatedClient(url, token=Path(token_file).read_text().strip(), verify_ssl=trust)
# Defining and removing 10,000 nodes may take more than the default of 30 s on a busy machine.
client = client.with_headers({"collective-deadline-ms": "600000"})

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

job = models.JobSpec(nodes="n1", run=models.JobAction(action="power", arguments=["on"]))
first, second = (create_job.sync(client=client, body=job, idempotency_key="once") for _ in range(2))
assert first.id == second.id == get_job.sync(first.id, client=client).id, (first, second)


def edit(attributes):
    return models.ResourceEdit.from_dict({"attributes": attributes})


created = put_node.sync_detailed("web1", client=client, body=edit({"custom.home": "${HOME}"}), if_none_match="*")
assert created.status_code == 201, created
node = created.parsed.id
read = get_node.sync_detailed(node, client=client)
assert read.parsed.name == "web1" and read.parsed.attributes["custom.home"] == "${HOME}", read
updated = patch_node.sync_detailed(node, client=client, body=edit({"location.u": 7}), if_match=read.headers["ETag"])
assert updated.parsed.attributes.to_dict() == {"custom.home": "${HOME}", "location.u": "7"}, updated
refused = patch_node.sync(node, client=client, body=edit({"location.u": 8}), if_match=read.headers["ETag"])
assert refused.error.code == "condition_failed", refused
assert delete_node.sync(node, client=client, if_match=updated.headers["ETag"]).changed
assert get_node.sync(node, client=client).error.code == "not_found"

many = models.DefineNodesRequest(nodes="p[1-10000]", assignments=["location.u={n1}"])
done = define_nodes.sync(client=client, body=many)
assert isinstance(done, models.Done), done
page = get_nodes.sync(client=client, limit=500)
names = [item.name for item in page.items]
while page.next_cursor is not UNSET:
    page = get_nodes.sync(client=client, limit=500, cursor=page.next_cursor)
    names += [item.name for item in page.items]
assert names == ["n1", "n2"] + [f"p{number}" for number in range(1, 10_001)], len(names)
done = remove_nodes.sync(client=client, body=models.RemoveNodesRequest(nodes=many.nodes, yes=True))
assert isinstance(done, models.Done), done
print("the generated client works")
