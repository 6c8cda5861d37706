"""The Helm release `thalweg`, operated with the commands of the manual from a directory with values.yaml."""

import json
import subprocess
from pathlib import Path
from typing import Any

from tests.containers import engine, kubernetes, machine
from tests.containers.kubernetes import kubectl
from tests.containers.load import Load
from tests.containers.steps import ROOT, Failed, attempt, check, documented, say, wait_for

BOOTSTRAP = "thalweg-bootstrap:9092"
PARTITIONS = 7
HELM_TIMEOUT_S = 660


class Release:
    def __init__(self, old_commit: str | None = None) -> None:
        """Starts Kubernetes with the image thalweg:new, and thalweg:old of that release."""
        images = {"thalweg:new": (engine.current_binary(), ROOT)}
        if old_commit:
            images["thalweg:old"] = (engine.release_binary(), engine.deploy_files(old_commit))
        kubernetes.start(images)
        self.directory = machine.state() / "work"
        self.directory.mkdir()
        self.use_chart_of(ROOT)
        # The default request would fit only four pods on two cores.
        self.values: dict[str, Any] = {"image": {"tag": "new"}, "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}}}

    def use_chart_of(self, tree: Path) -> None:
        (self.directory / "deploy").unlink(missing_ok=True)
        (self.directory / "deploy").symlink_to(tree / "deploy")

    def run(self, line: str, stdin: str = "") -> str:
        return documented(line, stdin=stdin, timeout=HELM_TIMEOUT_S, cwd=self.directory)

    def apply(self, **changes: Any) -> str:
        """Edits values.yaml, installs or upgrades, and returns the notes."""
        self.edit(**changes)
        return self.run("helm upgrade --install thalweg deploy/helm/thalweg -f values.yaml --wait --timeout 10m")

    def edit(self, **changes: Any) -> None:
        self.values |= changes
        say(f"values: {json.dumps(changes)}")
        (self.directory / "values.yaml").write_text(json.dumps(self.values))

    def create_secret(self) -> None:
        self.run("thalweg security init --no-profile")
        self.run("kubectl create secret generic thalweg --from-file=thalweg-security/{ca.pem,ca.key,admin.password,metrics.pem}")

    def refuses(self, **changes: Any) -> str:
        """Tries an upgrade that must fail, and returns the log of the scale-down Job."""
        before = self.values.copy()
        try:
            self.apply(**changes)
        except Failed:
            self.values = before
            return self.run("kubectl logs job/thalweg-scale-down")
        raise Failed(f"expected: an upgrade with {changes} is refused")

    def start_load(self, brokers: str = BOOTSTRAP, settings: dict[str, str] | None = None, topic: str = "orders") -> Load:
        thalweg("topic", "create", topic, "-p", str(PARTITIONS), "-r", "3")
        load = Load(brokers, topic, PARTITIONS, settings)
        load.advance()
        return load

    def expect_nodes(self, coordinators: int, brokers: int = 0) -> None:
        """Waits for a healthy cluster that knows exactly these nodes."""
        ids = list(range(1, coordinators + brokers + 1))

        def holds() -> bool:
            members = json.loads(thalweg("coordinator", "list", "--format=json"))["coordinators"]
            voters = sorted(member["address"] if member["voter"] else "no voter" for member in members)
            check(voters == [f"thalweg-{id}.thalweg:9093" for id in ids[:coordinators]], f"{coordinators} voters, not {voters}")
            listed = sorted(broker["broker"] for broker in json.loads(thalweg("broker", "list", "--format=json")))
            check(listed == ids, f"the brokers {ids}, not {listed}")
            check(sorted(pod_ids()) == ids, f"the pods {ids}")
            return bool(thalweg("cluster", "health", "--strict"))

        wait_for(holds, f"a healthy cluster of {coordinators}+{brokers} nodes")
        self.run("kubectl exec thalweg-1 -- thalweg cluster health")

    def rebalance(self, load: Load) -> None:
        self.run("kubectl exec thalweg-1 -- thalweg rebalance plan --out - >plan.json")
        self.run("kubectl exec -i thalweg-1 -- thalweg rebalance apply - <plan.json")
        partitions = json.loads(thalweg("topic", "describe", load.topic, "--format=json"))[0]["partitions"]
        used = {id for partition in partitions for id in partition["replicas"]}
        check(used == set(pod_ids()), f"every broker has replicas, not only {used}")
        load.advance()


def thalweg(*words: str, pod: int = 1, stdin: str = "") -> str:
    return kubectl("exec", "-i", f"thalweg-{pod}", "--", "thalweg", *words, stdin=stdin)


def pod_ids() -> dict[int, str]:
    """The UID of each node's pod."""
    pods = kubernetes.get("pods", "--selector=app.kubernetes.io/name=thalweg")["items"]
    return {int(pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]): pod["metadata"]["uid"] for pod in pods}


def evict(pod: int, dry_run: bool = False) -> subprocess.CompletedProcess[str]:
    """Asks for an eviction, as `kubectl drain` does."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"thalweg-{pod}"}}
    path = f"/api/v1/namespaces/default/pods/thalweg-{pod}/eviction{'?dryRun=All' if dry_run else ''}"
    return attempt("kubectl", "create", f"--raw={path}", "--filename=-", stdin=json.dumps(eviction))


def evictions_allowed() -> int:
    return int(kubernetes.get("poddisruptionbudget/thalweg")["status"]["disruptionsAllowed"])
