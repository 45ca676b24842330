"""The service file, the man pages and the Helm chart, and with `--full` the files of `cargo xtask dist`.

The quick tests need systemd-analyze, mandoc and helm. `--full` needs root, the tools of `cargo xtask dist`, lintian,
skopeo, openssl, ip, kubernetes-validate, kube-apiserver, kubectl and etcd. It checks the release in `LIFTBRIDGE_DIST`.
Without that variable it packs the programs under test.
"""

import base64
import json
import os
import re
import secrets
import shutil
import ssl
import subprocess
import tarfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest
import yaml

from server import DEADLINE, reserve_port, run, wait_until

ROOT = Path(__file__).resolve().parents[2]
OPS = ROOT / "ops"
CHART = OPS / "chart"
PROGRAMS = ["liftbridge", "liftbridge-admin", "liftbridged"]
MONITORING = {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}}
# A value for every field that is empty by default.
ALL_VALUES = {
    "replicas": 5,
    "image": {"repository": "registry.example/liftbridge", "tag": "1", "pullSecrets": [{"name": "registry"}]},
    "config": {"streams": {"retention.max.bytes": 10 * 2**30}},
    "existingSecret": "peers",
    "storage": {"size": "1Ti", "className": "fast"},
    "httpScheme": "https",
    "extraPorts": [{"name": "kafka", "port": 9092}],
    "resources": {"requests": {"memory": "1Gi"}},
    "env": [{"name": "LIFTBRIDGE_LOGGING_LEVEL", "value": "warn"}],
    "volumes": [{"name": "tls", "secret": {"secretName": "tls"}}],
    "volumeMounts": [{"name": "tls", "mountPath": "/etc/liftbridge/tls"}],
    "podAnnotations": {"team": "storage"},
    "podLabels": {"team": "storage"},
    "serviceAccount": {"name": "archive"},
    "nodeSelector": {"disk": "fast"},
    "tolerations": [{"operator": "Exists"}],
    "affinity": {"podAntiAffinity": {}},
}


@pytest.fixture(scope="module")
def programs():
    return Path(os.environ["LIFTBRIDGE_PROGRAMS"]).resolve()


def attempt(*command, **options):
    """Runs a program that may fail. Its `stdout` has both kinds of output."""
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=DEADLINE, **options)


def only(folder, pattern):
    [path] = folder.glob(pattern)
    return path


def template(values, chart=CHART):
    return run("helm", "template", "lb", chart, "--namespace=shop", "--values=-", input=json.dumps(values).encode())


def by_kind(manifests):
    """The objects by their kind. Two of the Services have the keys `Peers` and `Ready`, after their names."""

    def key(it):
        suffix = it["metadata"]["name"].rpartition("-")[2]
        return suffix.title() if it["kind"] == "Service" and suffix in ("peers", "ready") else it["kind"]

    return {key(it): it for it in filter(None, yaml.safe_load_all(manifests))}


def start_with_file(server, text, variables):
    """Starts a server without the flags of the harness, which would hide the settings of the file."""
    file = server.directory / "liftbridge.yaml"
    file.write_text(text)
    with server.log.open("ab") as log:
        command = [server.programs / "liftbridged", "--config", file]
        server.process = subprocess.Popen(command, env=server.environment | variables, stdout=log, stderr=log)


def answers(server, path):
    assert server.process.poll() is None, "the server has ended"
    try:
        return httpx.get(server.url + path).status_code == 200
    except httpx.TransportError:
        return False


def test_systemd_accepts_the_service_and_finds_it_hardened(programs, tmp_path):
    unit = tmp_path / "liftbridge.service"
    unit.write_text((OPS / unit.name).read_text().replace("/usr/bin/", f"{programs}/"))
    verified = attempt("systemd-analyze", "verify", "--man=no", unit)
    assert verified.returncode == 0 and unit.name.encode() not in verified.stdout, verified.stdout
    run("systemd-analyze", "security", "--offline=true", "--threshold=25", unit)


def test_the_settings_of_the_debian_package_start_a_server(new_server):
    server = new_server()
    text = (OPS / "deb/liftbridge.yaml").read_text().replace("/var/lib/liftbridge", str(server.directory / "data"))
    start_with_file(server, text.replace("127.0.0.1:9292", server.grpc).replace("127.0.0.1:9293", server.http), {})
    wait_until(lambda: answers(server, "/ready"), "the start of the server")
    server.create("weather")
    assert any((server.directory / "data").iterdir())
    server.stop()


def test_man_pages_and_completions_have_no_errors(programs, tmp_path):
    run(programs / "liftbridge", "manuals", tmp_path)
    pages = list((tmp_path / "man/man1").iterdir())
    assert {*PROGRAMS, "liftbridge-admin-streams-create"} <= {page.stem for page in pages}
    assert run("mandoc", "-T", "lint", "-W", "error", *pages) == b""
    scripts = {
        "liftbridged": (tmp_path / "bash-completion/completions/liftbridged").read_bytes(),
        "liftbridge-admin": run(programs / "liftbridge-admin", "completions", "bash"),
        "liftbridge": run(programs / "liftbridge", "admin", "completions", "bash"),
    }
    for name, script in scripts.items():
        # `complete -p` fails unless the script has registered this name.
        run("bash", "-e", input=script + f"\ncomplete -p {name}\n".encode())


def test_the_chart_passes_lint_and_has_the_version_of_the_server(programs):
    run("helm", "lint", "--strict", CHART)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == run(programs / "liftbridged", "--version").split()[1].decode()


@pytest.mark.parametrize(
    ("value", "named"),
    [
        ("replica=3", "replica"),
        ("replicas=0", "replicas"),
        ("storage.class=fast", "class"),
        ("config.clustering.join=elsewhere", "`clustering.join`"),
        (r"config.Data\.Dir=/elsewhere", "`data.dir`"),
        (r"podLabels.app\.kubernetes\.io/name=other", "`podLabels`"),
    ],
)
def test_the_chart_refuses_a_wrong_value(value, named):
    refused = attempt("helm", "template", "lb", CHART, "--set", value)
    assert refused.returncode != 0 and named in refused.stdout.decode()


def test_prometheus_gets_the_alerts_and_scrapes_each_pod_once():
    objects = by_kind(template(MONITORING))
    assert objects["PrometheusRule"]["spec"] == yaml.safe_load((OPS / "alerts.yml").read_text())
    monitor = objects["ServiceMonitor"]["spec"]
    wanted = monitor["selector"]["matchLabels"].items()
    services = ("Service", "Ready", "Peers")
    assert [kind for kind in services if wanted <= objects[kind]["metadata"]["labels"].items()] == ["Peers"]
    [endpoint] = monitor["endpoints"]
    assert endpoint["port"] in [port["name"] for port in objects["Peers"]["spec"]["ports"]]
    assert endpoint["relabelings"] == [{"targetLabel": "job", "replacement": "liftbridge/shop/lb"}]


def test_new_settings_restart_the_pods_and_new_servers_do_not():
    def pod(values):
        return by_kind(template(values))["StatefulSet"]["spec"]["template"]

    assert pod({"replicas": 5}) == pod({}) != pod({"config": {"logging.level": "debug"}})


class Pods:
    """Runs the pods of the chart as processes. Ports on loopback replace DNS names, and folders replace volumes."""

    def __init__(self, new_server):
        self.new_server, self.servers, self.peers, self.secret = new_server, {}, {}, None

    def apply(self, values):
        """Starts the pods that do not run yet, and waits until all probes succeed and all servers vote."""
        objects = by_kind(template(values))
        self.secret = self.secret or base64.b64decode(objects["Secret"]["data"]["secret"])
        name, spec = objects["StatefulSet"]["metadata"]["name"], objects["StatefulSet"]["spec"]
        assert spec["podManagementPolicy"] == "Parallel" and objects["Peers"]["spec"]["publishNotReadyAddresses"]
        assert spec["serviceName"] == objects["Peers"]["metadata"]["name"]
        [container] = spec["template"]["spec"]["containers"]
        for pod in {f"{name}-{number}" for number in range(spec["replicas"])} - self.servers.keys():
            self.servers[pod] = self.new_server(pod)
            self.peers[pod] = self.servers[pod].reserve_address()
        # The founder starts last, so the other servers must wait for it.
        for pod, server in sorted(self.servers.items(), reverse=True):
            if not server.process or server.process.poll() is not None:
                self.start(pod, container, spec["serviceName"], objects["ConfigMap"]["data"])
        paths = [container[probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe")]
        wait_until(lambda: all(answers(it, path) for it in self.servers.values() for path in paths), "the probes")
        first = self.servers[f"{name}-0"]

        def voters():
            return {member["id"] for member in first.shown("cluster", "members") if member["vote"] == "voter"}

        wait_until(lambda: voters() == self.servers.keys(), "the votes of all servers")
        return first

    def start(self, pod, container, service, files):
        server = self.servers[pod]
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        # A new volume with ext4 is not empty.
        (server.directory / "data/lost+found").mkdir(parents=True, exist_ok=True)
        (server.directory / "secret").write_bytes(self.secret)
        folders = {mounts["data"]: str(server.directory / "data"), mounts["secret"]: str(server.directory)}
        addresses = {f"{other}.{service}:{ports['peers']}": address for other, address in self.peers.items()} | {
            f"{pod}.{service}.shop.svc": "localhost",
            f'":{ports["api"]}"': server.grpc,
            f'":{ports["http"]}"': server.http,
            f'":{ports["peers"]}"': self.peers[pod],
        }

        def replaced(text, replacements):
            return re.sub("|".join(map(re.escape, replacements)), lambda found: replacements[found[0]], text)

        fields, variables = {"metadata.name": pod, "metadata.namespace": "shop"}, {}
        for variable in container["env"]:
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], value)
        flag, path = container["args"]
        assert (flag, str(Path(path).parent)) == ("--config", mounts["config"])
        text = replaced(files[Path(path).name], folders)
        # The server is stricter about addresses other than loopback. So it first checks the real ones.
        (server.directory / "pod.yaml").write_text(text)
        check = [server.programs / "liftbridged", "--check-config", "--config", server.directory / "pod.yaml"]
        run(*check, env=server.environment | variables)
        text, variables = replaced(text, addresses), {name: replaced(it, addresses) for name, it in variables.items()}
        assert service not in text + str(variables), "a name that the headless Service does not give"
        start_with_file(server, text, variables)


def test_the_chart_founds_a_cluster_that_survives_a_restart_of_its_founder(new_server):
    pods, values = Pods(new_server), {"config": ALL_VALUES["config"]}
    founder = pods.apply(values)
    founder.admin("streams", "create", "--name", "weather", "--replication-factor", "3")
    founder.admin("publish", "weather", "rain", "--ack", "all")
    founder.stop()
    pods.apply(values)
    assert [server.values() for server in pods.servers.values()] == [["rain"]] * 3


def test_one_server_of_the_chart_grows_to_three(new_server):
    pods = Pods(new_server)
    pods.apply({"replicas": 1}).create("weather")
    pods.apply({"replicas": 3})
    assert [b"weather" in server.admin("streams", "list") for server in pods.servers.values()] == [True] * 3


def test_a_founder_with_a_new_volume_joins_and_founds_no_second_cluster(new_server, full):
    if not full:
        pytest.skip("needs --full")
    pods = Pods(new_server)
    founder, other = pods.apply({}), pods.servers["lb-liftbridge-1"]
    founder.admin("streams", "create", "--name", "weather", "--replication-factor", "3")
    founder.admin("publish", "weather", "rain", "--ack", "all")
    founder.kill()
    shutil.rmtree(founder.directory / "data")
    wait_until(lambda: other.try_admin("cluster", "remove", "lb-liftbridge-0").returncode == 0, "the removal")
    assert pods.apply({}).values() == ["rain"]


@pytest.fixture(scope="module")
def pack(request, programs, tmp_path_factory):
    """Packs programs into a new folder."""
    if not request.config.getoption("--full"):
        pytest.skip("needs --full")

    def pack(programs=programs, umask=0o022):
        out = tmp_path_factory.mktemp("dist")
        run("cargo", "xtask", "dist", "--programs", programs, "--out", out, cwd=ROOT, umask=umask, timeout=None)
        return out

    return pack


@pytest.fixture(scope="module")
def dist(pack):
    return Path(os.environ.get("LIFTBRIDGE_DIST") or pack()).resolve()


@pytest.fixture(scope="module")
def unpacked(dist, tmp_path_factory):
    folder = tmp_path_factory.mktemp("archive")
    run("tar", "--extract", "--file", only(dist, "*.tar.gz"), "--strip-components=1", "--directory", folder)
    return folder


def test_every_file_has_a_checksum(dist):
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=dist).decode().splitlines()
    names = {path.name for path in dist.iterdir()} - {"SHA256SUMS", "image"}
    assert len(names) == 6 and set(checked) == {f"{name}: OK" for name in names}


def test_a_second_packing_has_the_same_checksums(dist, unpacked, pack):
    again = pack(unpacked / "bin", umask=0o077)
    assert (again / "SHA256SUMS").read_text() == (dist / "SHA256SUMS").read_text()


def test_the_archive_has_programs_manuals_and_licenses(unpacked):
    for name in PROGRAMS:
        assert run(unpacked / "bin" / name, "--version").startswith(name.encode())
        assert name in (unpacked / f"share/man/man1/{name}.1").read_text()
        for script in ["bash-completion/completions/{}", "zsh/vendor-completions/_{}", "fish/*/{}.fish"]:
            assert name in only(unpacked / "share", script.format(name)).read_text()
    assert "\ntokio 1." in (unpacked / "share/doc/liftbridge/third-party-licenses.txt").read_text()


def test_the_programs_of_the_archive_run_the_demo(unpacked, tmp_path):
    command, environment = [unpacked / "bin/liftbridge", "demo", "--free-ports"], {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as demo:
        is_running = any("Ctrl-C" in line for line in demo.stdout)
        demo.terminate()
    assert is_running and demo.returncode == 0 and not list(tmp_path.iterdir())


def test_the_list_of_parts_has_the_crates_of_the_programs_only(dist):
    document = json.loads(only(dist, "*.cdx.json").read_text())
    parts = {part["name"]: part for part in document["components"]}
    assert {*PROGRAMS, "tokio", "ring", "raft"} <= parts.keys()
    assert not {"proptest", "criterion", "xtask", "windows-sys"} & parts.keys()
    assert parts["ring"]["hashes"][0]["content"] in (ROOT / "Cargo.lock").read_text()
    used = {url for entry in document["dependencies"] for url in entry["dependsOn"]}
    assert used == {part["bom-ref"] for part in document["components"]}


def test_lintian_finds_no_error(dist):
    run("lintian", "--allow-root", "--fail-on", "error,warning", only(dist, "*.deb"))


def test_the_debian_package_leaves_a_running_server_and_its_data_alone(dist, tmp_path):
    assert b"the messages outlived the purge" in run("sh", OPS / "deb/check-life", only(dist, "*.deb"), tmp_path)


@contextmanager
def running(command, log, **options):
    with log.open("wb") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, **options)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        print(f"--- {log.name}\n{log.read_text()[-2000:]}")


def test_the_image_starts_a_server_without_root(dist, tmp_path):
    run("skopeo", "copy", f"oci-archive:{only(dist, '*-image-*.tar')}", f"dir:{tmp_path / 'blobs'}")
    config = json.loads(run("skopeo", "inspect", "--config", f"dir:{tmp_path / 'blobs'}"))["config"]
    assert (config["User"], config["Entrypoint"], config["StopSignal"]) == ("65532:65532", ["/liftbridged"], "SIGTERM")
    [layer] = json.loads((tmp_path / "blobs/manifest.json").read_text())["layers"]
    root = tmp_path / "root"
    root.mkdir()
    run("tar", "--extract", "--numeric-owner", "-f", tmp_path / "blobs" / layer["digest"].split(":")[1], "-C", root)
    assert ssl.create_default_context(cafile=root / "etc/ssl/certs/ca-certificates.crt").get_ca_certs()
    # A development build needs its shared libraries. For static programs this list is empty.
    libraries = re.findall(r"(/\S+) \(0x", attempt("ldd", root / "liftbridged", text=True).stdout)
    for library in libraries:
        run("cp", "--parents", "--dereference", library, root)
    if not libraries:
        # Static programs must ignore this file, because a module of the host can crash them.
        (root / "etc/nsswitch.conf").write_text("hosts: myhostname\n")
    # A container engine provides these files. Static programs take their random numbers from the devices.
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (root / "dev").mkdir(exist_ok=True)
    run("cp", "--archive", "/dev/random", "/dev/urandom", root / "dev")

    inside = [shutil.which("chroot"), f"--userspec={config['User']}", root]
    inside = ["env", "--ignore-environment", *config["Env"], *inside]
    # The server listens on every interface. In a network of its own, that is only loopback.
    command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *inside, *config["Entrypoint"]]
    log = tmp_path / "server.log"
    with running(command, log) as server:
        wait_until(lambda: server.poll() is not None or "liftbridged ready:" in log.read_text(), "the server")
        admin = ["nsenter", f"--target={server.pid}", "--net", *inside, "liftbridge-admin", "--address=localhost:9292"]
        assert b"localhost:9292" in run(*admin, "cluster", "members")
        run(*admin, "streams", "create", "--name", "weather")
        run(*admin, "publish", "weather", "rain")
        assert run(*admin, "subscribe", "weather", "--values") == b"rain\n"
        server.terminate()
        assert server.wait(DEADLINE) == 0
    assert any(only(root, config["Volumes"].popitem()[0].lstrip("/")).iterdir())


def test_the_packed_chart_has_the_alerts_and_the_manifests_have_no_secret(dist):
    with tarfile.open(only(dist, "*.tgz")) as package:
        assert package.getmember("liftbridge/alerts.yml").isfile()
    assert by_kind(template(MONITORING, only(dist, "*.tgz")))["PrometheusRule"]["spec"]["groups"]
    kinds = by_kind(only(dist, "*-kubernetes.yaml").read_text()).keys()
    assert kinds == {"ConfigMap", "Peers", "PodDisruptionBudget", "Ready", "Service", "StatefulSet"}


def test_the_manifests_fit_the_schemas_of_kubernetes(dist, tmp_path):
    def validate(manifests):
        (tmp_path / "manifests.yaml").write_bytes(manifests)
        return attempt("kubernetes-validate", "--strict", "-k", "1.34", tmp_path / "manifests.yaml")

    plain = only(dist, "*-kubernetes.yaml").read_bytes()
    for manifests, count in [(plain, 6), (template({}), 7), (template(ALL_VALUES), 6)]:
        result = validate(manifests)
        assert (result.returncode, result.stdout.count(b"passed")) == (0, count), result.stdout
    assert validate(plain.replace(b"enableServiceLinks", b"enableServiceLink")).returncode != 0


@pytest.fixture
def kubernetes(dist, tmp_path):
    """A real API server without nodes. Returns the environment in which kubectl and helm use it."""
    with ExitStack() as stack:
        store, peer, api = (stack.enter_context(reserve_port()).getsockname()[1] for _ in range(3))
        store, peer, token = f"http://127.0.0.1:{store}", f"http://127.0.0.1:{peer}", secrets.token_hex()
        key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
        subject = ["-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", key, "-out", certificate)
        (tmp_path / "tokens").write_text(f"{token},operator,1,system:masters\n")
        etcd = f"""etcd --data-dir=etcd --listen-client-urls={store} --advertise-client-urls={store}
            --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"""
        server = f"""kube-apiserver --etcd-servers={store} --bind-address=127.0.0.1 --secure-port={api}
            --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=192.0.2.0/24
            --tls-cert-file={certificate} --tls-private-key-file={key} --token-auth-file=tokens
            --service-account-issuer=test --service-account-key-file={key} --service-account-signing-key-file={key}"""
        commands = [etcd.split(), server.split()]
        processes = [stack.enter_context(running(it, tmp_path / f"{it[0]}.log", cwd=tmp_path)) for it in commands]
        cluster = {"server": f"https://127.0.0.1:{api}", "certificate-authority": str(certificate)}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "shop"}}],
            "current-context": "test",
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(config))
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "KUBECONFIG": str(tmp_path / "kubeconfig")}

        def is_ready():
            assert all(process.poll() is None for process in processes)
            return attempt("kubectl", "get", "--raw", "/readyz", env=environment).returncode == 0

        wait_until(is_ready, "the API server")
        run("kubectl", "create", "namespace", "shop", env=environment)
        run("kubectl", "label", "namespace", "shop", "pod-security.kubernetes.io/warn=restricted", env=environment)
        yield environment


def test_a_real_api_server_accepts_the_chart_and_an_upgrade_keeps_the_secret(dist, kubernetes):
    apply = ["kubectl", "apply", "--dry-run=server", "--warnings-as-errors", "--filename=-"]
    for manifests in [only(dist, "*-kubernetes.yaml").read_bytes(), template(ALL_VALUES)]:
        assert run(*apply, input=manifests, env=kubernetes).count(b"created") == 6

    def secret_after(*arguments):
        run("helm", "upgrade", "--install", "lb", only(dist, "*.tgz"), *arguments, env=kubernetes)
        return run("kubectl", "get", "secret", "lb-liftbridge", "--output=jsonpath={.data.secret}", env=kubernetes)

    first = secret_after()
    assert len(base64.b64decode(first)) >= 16
    assert secret_after("--set", "replicas=5", "--set", "config.logging.level=warn") == first
