"""Accidents in which a node of a token cluster loses its disk, or all coordinators lose their stores."""

from tests.chaos import protocol
from tests.chaos.cluster import NODES, Broken

from . import actions
from .files import lead_and_look_up, remove_tree
from .joined import FOUNDER, JOINERS
from .step import KEPT, Step

DAY_MS = 86_400_000


def founder_wiped(step: Step) -> None:
    wiped(step, FOUNDER)


def joiner_wiped(step: Step) -> None:
    wiped(step, step.pick(JOINERS))


def wiped(step: Step, node: int) -> None:
    """The node starts with its usual command, and never serves clients as another cluster."""
    cluster = step.cluster
    step.aim_at(node)
    step.checks.until_in_sync()
    cluster.wait("three voters", step.checks.node_problems, 0.3)
    with step.in_state():
        remove_tree(step, step.home)
        # Otherwise the node returns before the others have noticed anything.
        if step.pick([True, False]):
            step.checks.until_red(f"node {node} is down")
            step.serve()
    cluster_id, _ = cluster.retry("rejoining", lambda: protocol.brokers(cluster.kafka(node)))
    if cluster_id != cluster.cluster_id:
        raise Broken(f"second cluster: node {node} serves clients as cluster {cluster_id}, not {cluster.cluster_id}")
    lead_and_look_up(step, 0)


def restored(step: Step) -> None:
    """Records, topics and their configs are the newest. Offsets, group configs, quotas and users are those of the backup."""
    cluster, load = step.cluster, step.load
    backup, serial = cluster.directory / "registries.backup", load.commit_count
    settings = change_settings(step, serial)
    step.checks.until_in_sync()
    backup.unlink(missing_ok=True)
    cluster.operate(f"cluster backup {backup}")
    offsets = dict(load.offsets)

    step.pick([actions.recreate, actions.add_partition, actions.trim])(step)
    step.serve(0.5)
    load.alter(KEPT, "retention.ms", DAY_MS + serial)
    catalogs = [cluster.nodes[node].home / "logs/topic-catalog" for node in NODES]
    cluster.wait("topic catalogs", lambda: [f"{path} is old" for path in catalogs if b"%d" % (DAY_MS + serial) not in path.read_bytes()])
    with step.in_state():
        for node in step.pick([NODES, [step.node], []]):
            remove_tree(step, cluster.nodes[node].home / "coordinator")
        line = f"cluster restore {backup} --config {cluster.config_file(cluster.nodes[step.node])} --yes"
        cluster.note(f"thalweg {line}")
        if (done := cluster.offline(line)).returncode:
            raise Broken(f"refused restore: exit {done.returncode}: {done.stderr.strip()}")

    load.offsets = {key: offsets.get(key, -1) for key in load.offsets}
    step.checks.idle.replace_transactional()
    step.checks.until_in_sync()
    for line, value in settings.items():
        if value not in (shown := cluster.retry(line, lambda line=line: cluster.output(f"{line} --format json"))):
            raise Broken(f"lost setting: after the restore, `thalweg {line}` does not show {value}: {' '.join(shown.split())}")


def change_settings(step: Step, serial: int) -> dict[str, str]:
    """Returns commands, and for each a new value that it must show."""
    cluster, value = step.cluster, str(100_000 + serial)
    cluster.operate(f"group alter billing --set consumer.load.interval.ms={value}")
    cluster.operate(f"quota set --user reports --fetch {value}")
    cluster.retry("user creation", lambda: f"user-{value}" in cluster.output("user list") or cluster.output(f"user create user-{value}"))
    return {"group config billing": value, "quota list": value, "user list": f"user-{value}"}
