"""Logins work, and bad input gets an error with the way out and leaves the table unchanged."""

import base64
import functools
import hashlib
import hmac
import json
import re
import subprocess

import pyarrow
import requests

from tests.harness import nodes
from tests.tables.lake import SECRET
from tests.tables.proxy import answer, at_first, proxied
from tests.tables.scene import Scene


def test_wrong_addresses(scene):
    scene.step()
    scene.send()
    scene.refused(["does not answer", "--catalog"], "--follow", via=f"http://{nodes.free_address()}", code=4)
    scene.refused(["ends before /v1"], via=f"{scene.lake.url}/v1")
    with proxied(scene.lake, lambda _: (200, b"<html>", {})) as url:
        scene.refused(["like an Iceberg REST catalog"], via=url)
    assert "hidden" not in scene.refused(["without a login"], via=scene.lake.url.replace("//", "//me:hidden@"))
    assert "hidden" not in scene.refused(["environment"], "--catalog-property", "token=hidden", code=2)
    scene.refused(["one topic"], "second", code=2)
    scene.refused(["TMPDIR"], env={"TMPDIR": str(scene.lake.folder / "missing")})
    for is_denied, word in [(lambda request: request.method == "PUT", "The table's files"), (lambda request: request.is_commit, "rights")]:
        with proxied(scene.lake, lambda request, is_denied=is_denied: answer(403) if is_denied(request) else request.forward()) as url:
            scene.refused([word], via=url)
    scene.step()


def test_logins_and_vended_keys(scene):
    def handle(request):
        login = request.headers.get("Authorization", "")
        if not request.is_for_catalog:
            return request.forward() if is_signed(request, "vended-secret", "us-east-1/s3") else answer(403)
        if request.path == "/v1/oauth/tokens":
            return answer(200, access_token="right") if login == "Basic " + base64.b64encode(b"me:right").decode() else answer(401)
        if login != "Bearer right" and not is_signed(request, SECRET, "north/glue"):
            return answer(401)
        if request.path == "/v1/config?warehouse=w":
            return answer(200, defaults={}, overrides={"prefix": "catalogs/w"})
        assert request.path.startswith("/v1/catalogs/w/") and request.headers["Realm"] == "r", request
        request.path = request.path.replace("/catalogs/w", "")
        del request.headers["Authorization"]
        status, body, _ = request.forward()
        keys = {"s3.access-key-id": "vended", "s3.secret-access-key": "vended-secret"}
        return answer(status, **json.loads(body), **{"storage-credentials": [{"prefix": "s3://warehouse/", "config": keys}]})

    flags = ["--warehouse=w", "--catalog-property=header.Realm=r"]
    with proxied(scene.lake, handle) as url:
        scene.step(*flags, "--catalog-property=rest.signing-name=glue", "--catalog-property=rest.signing-region=north", via=url)
        for name, start in [("THALWEG_CATALOG_TOKEN", ""), ("THALWEG_CATALOG_CREDENTIAL", "me:")]:
            assert "hidden" not in scene.refused([name], *flags, via=url, env={name: f"{start}hidden"})
            scene.step(*flags, via=url, env={name: f"{start}right"})


def test_files_in_a_bucket_that_refuses_reads(scene):
    def handle(request):
        return answer(403) if request.method == "GET" and request.path.endswith(".parquet") else request.forward()

    requests.put(f"{scene.lake.store}/files", timeout=nodes.DEADLINE_S).raise_for_status()
    line = [nodes.binary(), "export", scene.name, "--dir=s3://files", f"--group={scene.name}", "-b", scene.node.address]
    line += ["--decode", f"--schema-registry=http://{scene.node.registry_address}"]
    with proxied(scene.lake, handle) as url:
        for has_files in (False, True):
            scene.step()
            done = subprocess.run(line, env=scene.lake.env | {"AWS_ENDPOINT_URL": url}, capture_output=True, text=True, timeout=nodes.DEADLINE_S)
            assert (done.returncode, done.stdout.count(".parquet"), "right to read" in done.stderr) == (0, 3, has_files), done


def test_tables_that_do_not_fit(scene):
    scene.step()
    scene.send()
    scene.refused(["--decode"], decode=False)
    other = Scene("other", scene.node, scene.lake, None)
    other.send()
    other.table_name = scene.table_name
    other.refused([f"holds the topic {scene.name}", "another --table"], "--reset")
    other.table_name = "kafka.foreign"
    scene.lake.catalog.create_table(other.table_name, pyarrow.schema({"topic": pyarrow.int64()}))
    other.refused(["topic is missing, or is no string", "--table"])
    other.refused(["topic is missing, or is no string"], "--from", "latest")
    scene.step()
    scene.table().update_spec().add_identity("partition").commit()
    scene.forget(scene.send())
    scene.refused(["day(timestamp)"])


def test_a_recreated_topic(scene):
    scene.step()
    for flag in ("--keep-offsets", "--reset"):
        scene.cli("topic", "delete", scene.name)
        scene.create_topic()
        first = scene.send()
        scene.refused(["recreated", "--reset"], "--follow")
        scene.forget(first if flag == "--keep-offsets" else [])
        scene.step(flag)
        scene.step(flag)


def test_a_topic_recreated_during_a_round(scene):
    def recreate(request):
        scene.cli("topic", "delete", scene.name)
        scene.create_topic()
        return request.forward()

    scene.step()
    scene.forget(scene.send())
    with proxied(scene.lake, at_first(lambda request: request.path.endswith(".parquet"), recreate)) as url:
        scene.refused(["while they were read", "recreated"], via=url)


def test_retention_overtakes_the_export(scene):
    scene.step()
    scene.send()
    scene.cli("topic", "trim", f"{scene.name}:0", "--to", "3")
    scene.refused(["records 2 to 2 were deleted", "--reset"], "--follow")
    scene.forget([6])
    assert "records 2 to 2 were deleted" in scene.step("--reset")
    scene.step()


def is_signed(request, secret, region_and_service):
    """Checks a signature of AWS, version 4."""
    found = re.search(rf"/(\d+/{region_and_service}/aws4_request), SignedHeaders=(\S+), Signature=(\w+)", request.headers.get("Authorization", ""))
    if not found:
        return False
    (scope, names, signature), (path, _, query) = found.groups(), request.path.partition("?")
    headers = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
    canonical = "\n".join([request.method, path, query, headers, names, hashlib.sha256(request.body).hexdigest()])
    text = "\n".join(["AWS4-HMAC-SHA256", request.headers["x-amz-date"], scope, hashlib.sha256(canonical.encode()).hexdigest()])
    return signature == functools.reduce(lambda key, part: hmac.digest(key, part.encode(), "sha256"), [*scope.split("/"), text], f"AWS4{secret}".encode()).hex()
