"""Scenarios of the Helm chart."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

from tests.containers import engine, kubernetes, machine
from tests.containers.kubernetes import kubectl
from tests.containers.load import Load
from tests.containers.release import PARTITIONS, Release, evict, evictions_allowed, pod_ids, thalweg
from tests.containers.steps import ROOT, attempt, call, check, wait_for
from tests.releases.builds import PREVIOUS

OTHER_ID = 1_000_680_000


def install() -> None:
    """Install, a refused rename, evictions, a lost volume, and a rolling update with a new volume size."""
    release = Release()
    kubernetes.resolve_cluster_names()
    properties = {"log.retention.bytes": 10 << 30, "auto.create.topics.enable": False}
    release.apply(brokers=1, console={"enabled": True}, schemaRegistry={"enabled": True}, properties=properties)
    release.expect_nodes(3, 1)
    load = release.start_load()
    check(str(10 << 30) in thalweg("topic", "describe", "orders", "--format=json"), "a large number reaches the broker")
    address = kubernetes.get("pod/thalweg-1")["status"]["podIP"]
    check("<html" in call("curl", "--silent", "--fail", f"http://{address}:9644/"), "the console is on")
    service = kubernetes.get("service/thalweg-bootstrap")["spec"]["clusterIP"]
    check(call("curl", "--silent", "--fail", f"http://{service}:8081/subjects").strip() == "[]", "the schema registry is on")
    thalweg("rebalance", "plan")
    renamed = attempt("helm", "upgrade", "thalweg", ROOT / "deploy/helm/thalweg", "--reuse-values", "--set=fullnameOverride=other")
    check("Set fullnameOverride: thalweg" in renamed.stderr, f"another name is refused: {renamed.stderr}")

    wait_for(lambda: evictions_allowed() == 1, "the budget allows one eviction")
    # On a cordoned machine, the evicted pod cannot return.
    kubectl("cordon", machine.HOST_NAME)
    check(evict(4).returncode == 0, "the first eviction is allowed")
    check("disruption budget" in evict(1).stderr, "the second eviction is refused")
    load.advance()
    kubectl("uncordon", machine.HOST_NAME)
    release.expect_nodes(3, 1)

    release.run("kubectl delete pvc/data-thalweg-2 pod/thalweg-2")
    release.expect_nodes(3, 1)
    load.advance()

    before = pod_ids()
    notes = release.apply(storage={"size": "30.5G"}, podAnnotations={"example.com/revision": 2})
    check("patch pvc data-thalweg-4" in notes, "the notes say how to expand the volumes")
    check(not before.items() & pod_ids().items(), "every pod was replaced")
    before = pod_ids()
    release.run("kubectl delete statefulset thalweg --cascade=orphan")
    check("patch pvc" not in release.apply(brokers=2), "the new size holds")
    check(kubernetes.get("pvc/data-thalweg-5")["spec"]["resources"]["requests"]["storage"] == "30500M", "a new volume has the new size")
    check(before.items() <= pod_ids().items(), "the other pods kept running")
    release.expect_nodes(3, 2)
    check("patch pvc" not in release.apply(), "two spellings of one size are equal")

    kubectl("scale", "statefulset/thalweg", "--replicas=4")
    wait_for(lambda: 5 not in pod_ids(), "the pod is gone")
    check(evictions_allowed() == 0, "the budget misses a pod that was not drained")
    load.verify()


def pool() -> None:
    """From 3 to 7 nodes with broker-only ones, back to 3, and to 5 on the old volumes."""
    release = Release()
    kubernetes.resolve_cluster_names()
    release.apply(scaleGuard=True)
    load, first = release.start_load(), pod_ids()
    release.apply(brokers=4)
    release.expect_nodes(3, 4)
    release.rebalance(load)
    check("drained first" in attempt("kubectl", "scale", "statefulset/thalweg", "--replicas=3").stderr, "the guard refuses kubectl scale")

    thalweg("topic", "create", "wide", "-p", "1", "-r", "4")
    check("wide" in release.refuses(brokers=0), "the Job names the topic that does not fit")
    release.expect_nodes(3, 4)
    thalweg("topic", "delete", "wide")

    release.apply(brokers=0)
    release.expect_nodes(3)
    load.advance()
    release.apply(brokers=2)
    release.expect_nodes(3, 2)
    release.rebalance(load)
    check(first.items() <= pod_ids().items(), "the first three pods were never replaced")
    load.verify()


def voters() -> None:
    """From 3 to 5 coordinators, back by a rollback, and to 5 again. Then two of them lose and regain their vote."""
    release = Release()
    kubernetes.resolve_cluster_names()
    release.apply(scaleGuard=True)
    load = release.start_load()
    release.apply(replicas=5)
    release.expect_nodes(5)
    release.rebalance(load)
    release.run("helm rollback thalweg --wait --timeout 10m")
    release.expect_nodes(3)
    load.advance()
    release.apply(replicas=5)
    release.expect_nodes(5)
    release.rebalance(load)
    release.apply(replicas=3, brokers=2)
    release.expect_nodes(3, 2)
    release.rebalance(load)
    release.apply(replicas=5, brokers=0)
    release.expect_nodes(5)
    load.advance()
    load.verify()


def upgrade() -> None:
    """From the chart and image of the previous release with 5 nodes, and then down to 3."""
    release = Release(PREVIOUS)
    kubernetes.resolve_cluster_names()
    release.use_chart_of(engine.deploy_files(PREVIOUS))
    release.apply(replicas=5, image={"tag": "old"})
    load = release.start_load()
    release.use_chart_of(ROOT)
    refused = attempt("helm", "upgrade", "thalweg", ROOT / "deploy/helm/thalweg", "--reuse-values")
    check("networkPolicy.clients" in refused.stderr, f"the upgrade asks for the clients: {refused.stderr}")
    release.apply(image={"tag": "new"}, storage={"size": "30Gi"}, networkPolicy={"enabled": True})
    kubernetes.get("networkpolicy/thalweg")
    release.run("kubectl exec thalweg-1 -- thalweg cluster upgrade finalize")
    release.expect_nodes(5)
    load.advance()
    release.apply(replicas=3)
    release.expect_nodes(3)
    load.advance()
    load.verify()


def migration() -> None:
    """From the chart and image of release 0.2.0, through a stop of all nodes."""
    release = Release(engine.OLDER)
    kubernetes.resolve_cluster_names()
    release.use_chart_of(engine.deploy_files(engine.OLDER))
    release.apply(image={"tag": "old"})
    load = release.start_load()
    release.use_chart_of(ROOT)
    release.apply(image={"tag": "new"}, maintenance=True, networkPolicy={"enabled": True})
    release.edit(maintenance=False)
    release.run("helm upgrade thalweg deploy/helm/thalweg -f values.yaml")
    release.run("kubectl delete pod -l app.kubernetes.io/instance=thalweg")
    release.expect_nodes(3)
    release.run("kubectl exec thalweg-1 -- thalweg cluster upgrade finalize")
    load.advance()
    load.verify()


def outside() -> None:
    """A client outside a secured release, through node ports and then load balancers."""
    release = Release()
    load = _install_secured(release, replicas=3)
    release.edit(external={"enabled": True, "type": "LoadBalancer", "host": "kafka-{id}.test"})
    # Helm would wait for the load balancers.
    release.run("helm upgrade thalweg deploy/helm/thalweg -f values.yaml")
    for id in pod_ids():
        kubernetes.assign_load_balancer(f"thalweg-{id}-external", id, f"kafka-{id}.test")
    kubectl("rollout", "status", "statefulset/thalweg")
    load.advance()
    load.verify("kafka-1.test:9094")


def secured() -> None:
    """A secured release from 5 to 3 nodes, which revokes certificates, and back to 5."""
    release = Release()
    load = _install_secured(release, replicas=5)
    release.apply(replicas=3)
    release.expect_nodes(3)
    load.advance()
    release.apply(replicas=5)
    release.expect_nodes(5)
    release.rebalance(load)
    load.verify()


def ca_key() -> None:
    """A secured release of the chart of 0.3.0 gets another user id, and its broker-only node loses the CA's key. Then the CA is replaced."""
    release = Release()
    release.use_chart_of(engine.deploy_files("40f7143"))
    load = _install_secured(release, replicas=3, brokers=1)
    check(_can_issue(4), "the earlier chart gives every node the key")
    release.use_chart_of(ROOT)
    release.apply(podSecurityContext={"runAsUser": OTHER_ID, "runAsGroup": 0, "fsGroup": OTHER_ID})
    release.expect_nodes(3, 1)
    check([_can_issue(id) for id in (3, 4)] == [True, False], "only coordinators have the key")
    listing = attempt("kubectl", "exec", "thalweg-4", "--", "thalweg", "topic", "list")
    check(listing.returncode != 0 and "admin.password" in listing.stderr, f"a broker has no password of admin: {listing.stderr}")

    release.apply(brokers=2)
    release.apply(brokers=1)
    release.expect_nodes(3, 1)
    release.apply(brokers=2)
    release.expect_nodes(3, 2)
    release.rebalance(load)
    load.verify()

    certificate = kubernetes.volume("data-thalweg-5") / "identity/current.pem"
    check(certificate.stat().st_uid == OTHER_ID, "the node runs under the other id")
    directory, before = release.directory / "thalweg-security", pod_ids()
    for step in ("add", "switch"):
        call("thalweg", "security", "rotate-ca", step, f"--dir={directory}")
        _update_secret(directory, step)
    wait_for(lambda: call("openssl", "verify", "-CAfile", directory / "next/ca.pem", certificate), "the new CA certifies the broker")
    release.expect_nodes(3, 2)
    check(before == pod_ids(), "no pod was replaced")


def dependency() -> None:
    """As a dependency under another release name, applied in the order of Argo CD's first sync: the hook before all else."""
    release = Release()
    kubernetes.resolve_cluster_names()
    parent = release.directory / "shop"
    shutil.copytree(ROOT / "deploy/helm", parent / "charts")
    dependencies = [{"name": "thalweg", "version": "*", "condition": "thalweg.enabled"}]
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}))
    values = {"enabled": True, "fullnameOverride": "thalweg", "security": {"secretName": "thalweg"}, "serviceAccountName": "nodes"}
    (parent / "values.yaml").write_text(json.dumps({"thalweg": release.values | values}))

    kubectl("apply", "--filename=-", stdin=call("helm", "template", "shop", parent, "--show-only=charts/thalweg/templates/scale-down.yaml"))
    wait_for(lambda: kubernetes.get("job/thalweg-scale-down")["status"].get("succeeded"), "the hook ends without the Secret and the account")
    release.create_secret()
    kubectl("create", "serviceaccount", "nodes")
    kubectl("apply", "--filename=-", stdin=call("helm", "template", "shop", parent, "--no-hooks"))
    release.expect_nodes(3)


def restore() -> None:
    """A backup under load, its restore after all coordinators lost their stores, and a recovery from one survivor."""
    release = Release()
    kubernetes.resolve_cluster_names()
    release.apply()
    load = release.start_load()
    thalweg("group", "seek", "readers", "--topic=orders:0", "--to=1")
    release.run("kubectl exec thalweg-1 -- thalweg cluster backup - >metadata.backup")
    load.advance()

    _enter_maintenance(release, lost_stores=[1, 2, 3])
    release.run("kubectl exec -i thalweg-1 -- thalweg cluster restore - --yes <metadata.backup")
    _leave_maintenance(release)
    check("orders" in thalweg("group", "describe", "readers"), "the committed offset is back")
    load.advance()

    _enter_maintenance(release, lost_stores=[2, 3])
    release.run("kubectl exec thalweg-1 -- thalweg coordinator recover --yes")
    _leave_maintenance(release)
    load.advance()
    load.verify()


def bucket() -> None:
    """Tiered storage, and a restore from the bucket into a new release."""
    release = Release()
    kubernetes.resolve_cluster_names()
    directory = machine.state() / "bucket"
    directory.mkdir()
    shutil.chown(directory, 65532)
    kubectl("create", "secret", "generic", "bucket", "--from-literal=URL=file:///bucket")
    release.apply(
        bucket={"url": "file:///bucket", "secretName": "bucket", "allTopics": True},
        properties={"log.remote.upload.interval.ms": 1000},
        extraVolumes=[{"name": "bucket", "hostPath": {"path": str(directory)}}],
        extraVolumeMounts=[{"name": "bucket", "mountPath": "/bucket"}],
    )
    load = release.start_load()
    load.stop()
    wait_for(lambda: _is_uploaded(load), "every record is in the bucket")
    call("helm", "uninstall", "thalweg")
    kubectl("delete", "pvc", "--all")

    release.apply(maintenance=True)
    thalweg("cluster", "restore", "--from=file:///bucket", "--yes")
    _leave_maintenance(release)
    load.verify()


def _install_secured(release: Release, replicas: int, brokers: int = 0) -> Load:
    """The load cannot resolve the names of pods, so only the external addresses work for it."""
    release.create_secret()
    release.apply(replicas=replicas, brokers=brokers, security={"secretName": "thalweg"}, external={"enabled": True})
    password = release.run("kubectl exec thalweg-1 -- thalweg user create alice").strip()
    release.run("kubectl exec thalweg-1 -- thalweg acl add --principal alice --producer --topic orders")
    thalweg("acl", "add", "--principal=alice", "--consumer", "--topic=orders", "--group=unused")
    login = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(release.directory / "thalweg-security/ca.pem"),
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": "alice",
        "sasl.password": password,
    }
    return release.start_load(f"{kubernetes.NODE_IP}:30001,{kubernetes.NODE_IP}:30002", login)


def _can_issue(pod: int) -> bool:
    issue = ["security", "issue", "--dir=/etc/thalweg/security", "--client=alice", "--out=/tmp/alice"]
    done = attempt("kubectl", "exec", f"thalweg-{pod}", "--", "thalweg", *issue)
    check(done.returncode == 0 or "no ca.key" in done.stderr, f"only the key can be missing: {done.stderr}")
    return done.returncode == 0


def _update_secret(directory: Path, revision: str) -> None:
    """Returns when every node has reloaded its files."""

    def reload_counts() -> list[int]:
        return [kubectl("logs", f"thalweg-{id}").count("node_tls_reloaded") for id in sorted(pod_ids())]

    before = reload_counts()
    texts = {name: (directory / name).read_text() for name in ("ca.pem", "ca.key")}
    kubectl("patch", "secret", "thalweg", "--patch", json.dumps({"stringData": texts}))
    # The kubelet updates the volumes of a changed pod at once.
    kubectl("annotate", "pods", "--all", "--overwrite", f"revision={revision}")
    wait_for(lambda: all(new > old for new, old in zip(reload_counts(), before, strict=True)), "every node reloads the CA")


def _enter_maintenance(release: Release, lost_stores: list[int]) -> None:
    release.apply(maintenance=True)
    for id in lost_stores:
        shutil.rmtree(kubernetes.volume(f"data-thalweg-{id}") / "coordinator")


def _leave_maintenance(release: Release) -> None:
    release.edit(maintenance=False)
    release.run("helm upgrade thalweg deploy/helm/thalweg -f values.yaml")
    release.run("kubectl delete pod thalweg-1")
    release.run("kubectl delete pod -l app.kubernetes.io/instance=thalweg --field-selector metadata.name!=thalweg-1")
    release.expect_nodes(3)


def _is_uploaded(load: Load) -> bool:
    partitions = json.loads(thalweg("topic", "describe", load.topic, "--format=json"))[0]["partitions"]
    check(len(partitions) == PARTITIONS, "all partitions are described")
    return sum(partition["tier"]["uploaded_end_offset"] or 0 for partition in partitions) == len(load.acknowledged)


SCENARIOS: dict[str, Callable[[], None]] = {
    f"kube-{scenario.__name__.replace('_', '-')}": scenario
    for scenario in (install, pool, voters, upgrade, migration, outside, secured, ca_key, dependency, restore, bucket)
}
