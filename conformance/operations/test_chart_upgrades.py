"""What the Helm chart does in an upgrade and without a majority, and the identity of its pods."""

import json
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from server import run, wait_until
from test_packages import ALL_VALUES, CHART, Pods, answers, by_kind, template

RESOURCES = {
    "v1": {"pods": "Pod", "secrets": "Secret", "services": "Service", "configmaps": "ConfigMap"},
    "apps/v1": {"statefulsets": "StatefulSet"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
}


def kubernetes_objects(readiness):
    """What Helm reads of a cluster, by path. `readiness` has `y` for a ready pod, `n` for another, and `-` for none."""
    groups = [{"name": it, "versions": [{"groupVersion": f"{it}/v1", "version": "v1"}]} for it in ("apps", "policy")]
    objects = {"/version": {"gitVersion": "v1.34.3"}, "/api": {"versions": ["v1"]}, "/apis": {"groups": groups}}
    for version, kinds in RESOURCES.items():
        resources = [{"name": name, "kind": kind, "namespaced": True} for name, kind in kinds.items()]
        objects[f"/apis/{version}" if "/" in version else "/api/v1"] = {"groupVersion": version, "resources": resources}
    stateful_set = {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": len(readiness)}}
    objects["/apis/apps/v1/namespaces/shop/statefulsets/lb-liftbridge"] = stateful_set
    for number, state in enumerate(readiness):
        status = {"conditions": [{"type": "Ready", "status": str(state == "y")}]}
        if state != "-":
            pod = {"apiVersion": "v1", "kind": "Pod", "status": status}
            objects[f"/api/v1/namespaces/shop/pods/lb-liftbridge-{number}"] = pod
    return objects


def upgraded(readiness, tmp_path, *options):
    """The StatefulSet of an upgrade, with a stand-in for Kubernetes."""
    objects = kubernetes_objects(readiness)

    class Kubernetes(BaseHTTPRequestHandler):
        def do_GET(self):
            found = objects.get(self.path.split("?")[0])
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(found or {}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Kubernetes) as api:
        threading.Thread(target=api.serve_forever, args=[0.01], daemon=True).start()
        command = ["helm", "template", "lb", CHART, "--namespace=shop", "--is-upgrade", "--dry-run=server", *options]
        command += [f"--kube-apiserver=http://127.0.0.1:{api.server_port}", "--disable-openapi-validation"]
        try:
            return by_kind(run(*command, env={"PATH": os.environ["PATH"], "HOME": str(tmp_path)}))["StatefulSet"]
        finally:
            api.shutdown()


@pytest.mark.parametrize(
    ("readiness", "options", "strategy"),
    [
        ("yyy", [], "RollingUpdate"),
        ("nyy", [], "OnDelete"),
        ("y-y", [], "OnDelete"),
        ("yyn", [], "RollingUpdate"),
        ("nnn", [], "OnDelete"),
        ("n", [], "RollingUpdate"),
        ("nyy", ["--set=restartWhileDown=true"], "RollingUpdate"),
    ],
)
def test_an_upgrade_stops_no_server_beside_one_that_is_down(readiness, options, strategy, tmp_path):
    assert upgraded(readiness, tmp_path, *options)["spec"]["updateStrategy"]["type"] == strategy


@pytest.mark.parametrize(("version", "delay"), [("1.33.4", 30), ("1.34.3", None)])
def test_the_probe_makes_the_pause_where_kubernetes_does_not(version, delay):
    spec = by_kind(run("helm", "template", "lb", CHART, "--kube-version", version))["StatefulSet"]["spec"]
    probe = spec["template"]["spec"]["containers"][0]["readinessProbe"]
    assert (probe.get("initialDelaySeconds"), probe["httpGet"]["path"]) == (delay, "/ready?catch_up=600")


def test_a_restarted_server_is_ready_only_with_its_replicas_in_sync(new_cluster, full):
    if not full:
        pytest.skip("needs --full")
    cluster = new_cluster({}).start()
    cluster.a.admin("streams", "create", "orders", "--partitions", "30", "--replication-factor", "3")
    cluster.b.stop()
    cluster.a.admin("publish", "orders", "missed", "--ack", "all")
    cluster.b.start()
    with httpx.Client(base_url=cluster.b.url) as probe:
        wait_until(lambda: probe.get("/ready?catch_up=600").status_code == 200, "the readiness")
        assert all("b" in it["isr"] for it in cluster.b.shown("streams", "describe", "orders")["partitions"])
        assert probe.get("/ready?catch_up=soon").status_code == 400


def test_clients_have_a_service_for_all_servers_and_one_for_those_that_are_ready():
    objects = by_kind(template(ALL_VALUES))
    assert objects["Service"]["spec"] == objects["Ready"]["spec"] | {"publishNotReadyAddresses": True}
    assert "publishNotReadyAddresses" not in objects["Ready"]["spec"]
    assert [port["name"] for port in objects["Ready"]["spec"]["ports"]] == ["api", "http", "kafka"]
    assert "unhealthyPodEvictionPolicy" not in objects["PodDisruptionBudget"]["spec"]


def test_a_server_without_a_majority_fails_no_probe_that_restarts_it(new_server):
    [container] = by_kind(template({}))["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    probes = {name: it["httpGet"]["path"] for name, it in container.items() if name.endswith("Probe")}
    readiness = probes.pop("readinessProbe")
    pods = Pods(new_server)
    survivor = pods.apply({})
    survivor.create("weather")
    for server in pods.servers.values():
        if server is not survivor:
            server.kill()

    wait_until(lambda: not answers(survivor, readiness), "the end of the readiness")

    assert probes and all(answers(survivor, path) for path in probes.values())
    # This is the health check of the Compose files.
    local = [survivor.programs / "liftbridge-admin", "--local", survivor.directory / "data"]
    assert b"weather" in run(*local, "streams", "list")
    pods.apply({})


def test_the_pods_get_an_identity_of_their_own():
    role, label = {"eks.amazonaws.com/role-arn": "arn:role"}, {"azure.workload.identity/use": "true"}
    objects = by_kind(template({"serviceAccount": {"annotations": role}, "podLabels": label}))
    account, pod = objects["ServiceAccount"]["metadata"], objects["StatefulSet"]["spec"]["template"]
    assert (account["annotations"], account["name"]) == (role, pod["spec"]["serviceAccountName"])
    assert label.items() <= pod["metadata"]["labels"].items()
    objects = by_kind(template({"serviceAccount": {"name": "own"}}))
    assert "ServiceAccount" not in objects
    assert objects["StatefulSet"]["spec"]["template"]["spec"]["serviceAccountName"] == "own"
