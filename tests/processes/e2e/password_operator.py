"""The source of a small operator for explorations, with and without a bug."""

OPERATOR = """
import base64, json, os, ssl, time, urllib.error, urllib.request, yaml

config = yaml.safe_load(open(os.environ["KUBECONFIG"]))
cluster, token = config["clusters"][0]["cluster"], config["users"][0]["user"]["token"]
tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

def send(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
    url = f"{cluster['server']}/api/v1/namespaces/default/{path}"
    return opener.open(urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method))

for line in send("GET", "configmaps?watch=1&labelSelector=needs-password"):
    found = json.loads(line)["object"]
    if "data" not in found:
        try:
            send("POST", "secrets", {"metadata": %s, "stringData": {"password": os.urandom(8).hex()}})
        except urllib.error.HTTPError as error:
            assert error.code == 409
        send("PATCH", f"configmaps/{found['metadata']['name']}", {"data": {"password": "created"}})
"""
BUGGY, FIXED = OPERATOR % {"generateName": "password-"}, OPERATOR % {"name": "password"}
