"""A Kubernetes of one node on the scenario's machine."""

import json
import secrets
import sys
from pathlib import Path
from typing import Any

from tests.containers import engine, machine, tools
from tests.containers.steps import call, say, wait_for

NODE_IP = "10.88.0.1"
POD_NETWORK, SERVICE_NETWORK = "10.88.0.0/24", "10.96.0.0/24"
LOAD_BALANCER_PREFIX = "10.97.0"
DIRECTORY = Path("/var/lib/kubernetes")
CERTIFICATE, KEY, KUBECONFIG = DIRECTORY / "api.pem", DIRECTORY / "api.key", Path.home() / ".kube/config"
CONTAINERD_SOCKET = Path("/run/containerd/containerd.sock")
PAUSE_IMAGE = "docker.io/library/pause:test"
# A released volume is not used again.
VOLUME_COUNT = 16
# The kubelet refuses to start unless it finds these values or can set them, which would change them for the real machine.
KERNEL_SETTINGS = {
    "kernel/keys/root_maxbytes": 25_000_000,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}


def start(images: dict[str, tuple[Path, Path]]) -> None:
    """`images` gives the binary and the source tree of each image's tag."""
    DIRECTORY.mkdir()
    archive = _build_images(images)
    _start_network()
    _start_api_server()
    _start_containerd(archive)
    wait_for(lambda: kubectl("get", "--raw=/readyz"), "the API server is ready")
    _start_controllers()
    _start_kubelet()
    _create_volumes()
    wait_for(lambda: kubectl("wait", "--for=condition=Ready", "--timeout=5s", f"node/{machine.HOST_NAME}"), "the node is ready")
    wait_for(lambda: get("serviceaccount/default"), "the namespace admits pods")
    say("Kubernetes is ready")


def kubectl(*words: str | Path, stdin: str = "") -> str:
    return call("kubectl", *words, stdin=stdin)


def get(*words: str) -> Any:
    return json.loads(kubectl("get", *words, "--output=json"))


def resolve_cluster_names() -> None:
    """Lets the scenario's own clients use the names of Services and pods, as clients in a pod do."""
    Path("/etc/resolv.conf").write_text(f"nameserver {NODE_IP}\nsearch default.svc.cluster.local cluster.local\noptions ndots:5\n")


def volume(claim: str) -> Path:
    return DIRECTORY / "volumes" / str(get(f"pvc/{claim}")["spec"]["volumeName"])


def assign_load_balancer(service: str, number: int, host: str) -> None:
    """Does the work of a cloud: gives the Service an address, which kube-proxy then forwards, and a DNS name."""
    address = f"{LOAD_BALANCER_PREFIX}.{number}"
    status = {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}}
    kubectl("patch", "service", service, "--subresource=status", "--type=merge", "--patch", json.dumps(status))
    with open("/etc/hosts", "a") as hosts:
        hosts.write(f"{address} {host}\n")


def _build_images(images: dict[str, tuple[Path, Path]]) -> Path:
    archive, pause = DIRECTORY / "images.tar", DIRECTORY / "pause.tar"
    with engine.running(networks=False):
        for tag, (binary, source) in images.items():
            engine.build_image(binary, tag, source)
        call("tar", "-c", "-f", pause, "-C", tools.BUSYBOX.parent, tools.BUSYBOX.name)
        call("docker", "import", "--change", 'ENTRYPOINT ["/busybox", "sleep", "1d"]', pause, PAUSE_IMAGE)
        call("docker", "save", "--output", archive, PAUSE_IMAGE, *images)
    return archive


def _start_network() -> None:
    call("ip", "link", "add", "pods", "up", "type", "bridge")
    call("ip", "address", "add", f"{NODE_IP}/24", "dev", "pods")
    for network in (SERVICE_NETWORK, f"{LOAD_BALANCER_PREFIX}.0/24"):
        call("ip", "route", "add", network, "dev", "pods")
    addresses = {"type": "host-local", "subnet": POD_NETWORK, "routes": [{"dst": SERVICE_NETWORK}]}
    bridge = {"type": "bridge", "bridge": "pods", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    _write_json(Path("/etc/cni/net.d/pods.conflist"), {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})


def _start_api_server() -> None:
    url, token, tokens = f"https://{NODE_IP}:6443", secrets.token_hex(), DIRECTORY / "tokens.csv"
    subject = ["-subj", "/CN=kubernetes", "-addext", f"subjectAltName=IP:{NODE_IP}"]
    call("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", KEY, "-out", CERTIFICATE)
    tokens.write_text(f"{token},admin,admin,system:masters\n")
    _write_json(
        KUBECONFIG,
        {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(CERTIFICATE)}}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        },
    )
    _start("etcd", {"data-dir": DIRECTORY / "etcd", "unsafe-no-fsync": "true"})
    _start(
        "kube-apiserver",
        {
            "advertise-address": NODE_IP,
            "authorization-mode": "RBAC",
            "etcd-servers": "http://127.0.0.1:2379",
            "kubelet-preferred-address-types": "InternalIP",
            "service-account-issuer": url,
            "service-account-key-file": CERTIFICATE,
            "service-account-signing-key-file": KEY,
            "service-cluster-ip-range": SERVICE_NETWORK,
            "tls-cert-file": CERTIFICATE,
            "tls-private-key-file": KEY,
            "token-auth-file": tokens,
        },
    )


def _start_containerd(images: Path) -> None:
    config = DIRECTORY / "containerd.toml"
    config.write_text(f"""
        version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        cni.bin_dir = "{tools.CNI_PLUGINS}"
        disable_apparmor = true
        disable_cgroup = true
        restrict_oom_score_adj = true
        sandbox_image = "{PAUSE_IMAGE}"
    """)
    _start("containerd", {"config": config})
    wait_for(CONTAINERD_SOCKET.exists, "containerd listens")
    call("ctr", "--namespace=k8s.io", "images", "import", images)
    images.unlink()


def _start_controllers() -> None:
    common = {"kubeconfig": KUBECONFIG, "leader-elect": "false", "secure-port": 0}
    files = {"service-account-private-key-file": KEY, "root-ca-file": CERTIFICATE, "flex-volume-plugin-dir": DIRECTORY / "plugins"}
    _start("kube-controller-manager", common | files)
    _start("kube-scheduler", common)
    _start("kube-proxy", {"kubeconfig": KUBECONFIG, "cluster-cidr": POD_NETWORK, "conntrack-max-per-core": 0, "oom-score-adj": 0})
    machine.start_daemon("kubectl-proxy", "kubectl", "proxy", "--port=8001")
    machine.start_daemon("dns", sys.executable, Path(__file__).with_name("cluster_dns.py"), NODE_IP, "http://127.0.0.1:8001")


def _start_kubelet() -> None:
    for name, value in KERNEL_SETTINGS.items():
        copy = DIRECTORY / name.replace("/", ".")
        copy.write_text(f"{value}\n")
        call("mount", "--bind", copy, f"/proc/sys/{name}")
    config = DIRECTORY / "kubelet.json"
    _write_json(
        config,
        {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [NODE_IP],
            "clusterDomain": "cluster.local",
            "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
            "resolvConf": "",
            "volumePluginDir": str(DIRECTORY / "plugins"),
            # The machine's cgroups are read-only, and its memory and disk belong to others too.
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "evictionHard": {"memory.available": "1Mi"},
            "failSwapOn": False,
            "imageGCHighThresholdPercent": 100,
            "localStorageCapacityIsolation": False,
            "maxOpenFiles": 20_000,
            "oomScoreAdj": 0,
        },
    )
    _start("kubelet", {"kubeconfig": KUBECONFIG, "config": config, "node-ip": NODE_IP})


def _create_volumes() -> None:
    here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [machine.HOST_NAME]}]}
    volumes = []
    for number in range(VOLUME_COUNT):
        path = DIRECTORY / f"volumes/volume-{number}"
        path.mkdir(parents=True)
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Ti"},
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
        }
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec})
    kubectl("create", "--validate=false", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": volumes}))


def _start(program: str, flags: dict[str, Any]) -> None:
    machine.start_daemon(program, program, *(f"--{name}={value}" for name, value in flags.items()))


def _write_json(path: Path, value: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value))
