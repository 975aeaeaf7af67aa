"""Pushes an image to each of these repositories, and reads them back: registry_names.py HARNESS CA TOKEN ADDRESS
Each has its own content, so that one that answers for another is noticed."""

import json, random, sys, urllib.parse

sys.path.insert(0, sys.argv[1])
import images

NAMES = ["web", "v2web", "v2/web", "v2", "v2ray/core", "ray/core", "manifests", "team/manifests/podinfo", "team/blobs/tool", "team/tags/list", "a/blobs/uploads"]
# More than a manifest may have.
LARGE = 5_000_000

registry, pushed, wrong = images.Registry(*sys.argv[2:5]), {}, []


def see(what, found, right):
    if found != right:
        wrong.append(f"{what}: {found}, not {right}")


for name in NAMES:
    content = random.Random(name).randbytes(LARGE if "podinfo" in name else 1000)
    config, layer = images.blob(registry, name, name.encode()), images.blob(registry, name, content)
    text = json.dumps({"schemaVersion": 2, "mediaType": images.TYPE, "config": config, "layers": [layer]}).encode()
    status, said = registry.ask("PUT", f"/v2/{name}/manifests/1.0", text, images.TYPE)
    see(f"push of {name}", (status, said), (201, b""))
    pushed[name] = text, layer["digest"]
for name, (text, layer) in pushed.items():
    digest = images.digest_of(text)
    for written in (name, urllib.parse.quote(name, safe="")):
        see(f"{written}:1.0", registry.ask("GET", f"/v2/{written}/manifests/1.0"), (200, text))
        see(f"{written}@digest", registry.ask("GET", f"/v2/{written}/manifests/{urllib.parse.quote(digest)}"), (200, text))
        status, content = registry.ask("GET", f"/v2/{written}/blobs/{urllib.parse.quote(layer)}")
        see(f"a layer of {written}", (status, images.digest_of(content)), (200, layer))
        status, tags = registry.ask("GET", f"/v2/{written}/tags/list")
        see(f"tags of {written}", (status, json.loads(tags)), (200, {"name": name, "tags": ["1.0"]}))
        status, about = registry.ask("GET", f"/v2/{written}/referrers/{digest}")
        see(f"what refers to {written}", (status, json.loads(about).get("manifests")), (200, []))
status, listed = registry.ask("GET", "/v2/_catalog")
see("the catalog", json.loads(listed), {"repositories": sorted(NAMES)})
# A deleted image stays deleted, and takes no other one with it.
see("deleting v2web:1.0", registry.ask("DELETE", "/v2/v2web/manifests/1.0")[0], 202)
see("v2web:1.0 after that", registry.ask("GET", "/v2/v2web/manifests/1.0")[0], 404)
see("web:1.0 after that", registry.ask("GET", "/v2/web/manifests/1.0"), (200, pushed["web"][0]))
sys.exit("\n".join(wrong) or 0)
