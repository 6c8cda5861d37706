"""The rules of Glue, Polaris, Unity Catalog and BigLake, imitated by a proxy before SeaweedFS, and tokens that end early."""

import json
import time

from tests.harness import nodes
from tests.tables.proxy import answer, proxied

DELEGATION = "X-Iceberg-Access-Delegation"


def is_create(request):
    return request.method == "POST" and request.path.endswith("/tables")


def refusal(message):
    return answer(400, error={"message": message})


def test_a_catalog_that_chooses_no_location(scene):
    properties, locations = {}, []

    def handle(request):
        if request.method == "GET" and request.path == "/v1/namespaces/kafka" and request.forward()[0] == 200:
            return answer(200, namespace=["kafka"], properties=properties)
        if is_create(request):
            body = json.loads(request.body)
            if "location" not in body:
                return refusal("Location information cannot be null while creating an iceberg table")
            locations.append(body["location"])
        return request.forward()

    with proxied(scene.lake, handle) as url:
        assert "--location" in scene.export(via=url, code=1)
        scene.step("--location", "s3://warehouse/kafka/given", via=url)
        properties["location"], scene.table_name = "s3://warehouse/kafka/", "kafka.derived"
        scene.step(via=url)
    given, derived = locations
    assert given == "s3://warehouse/kafka/given" and derived.startswith("s3://warehouse/kafka/derived-"), locations


def test_a_wrong_location(scene):
    for location in ("", "warehouse/kafka/forgotten", "hdfs:///kafka"):
        assert "--location is a URL" in scene.export("--location", location, code=1)
    assert not scene.lake.catalog.table_exists(scene.table_name)

    assert "--location" not in scene.step("--location", "s3://warehouse/kafka/first")
    assert "is in s3://warehouse/kafka/first, and --location" in scene.step("--location", "s3://warehouse/kafka/second")


def test_a_catalog_without_partition_transforms(scene):
    def handle(request):
        return refusal("no transforms") if is_create(request) and json.loads(request.body)["partition-spec"]["fields"] else request.forward()

    with proxied(scene.lake, handle) as url:
        assert "--unpartitioned" in scene.export(via=url, code=1)
        scene.step("--unpartitioned", via=url)
    assert scene.table().spec().is_unpartitioned()


def test_a_catalog_that_cannot_vend(scene):
    """Polaris creates the table before it refuses."""
    asked = []

    def handle(request):
        found = request.forward()
        if request.is_for_catalog and "/tables" in request.path and not request.is_commit and found[0] == 200 and DELEGATION in request.headers:
            asked.append(request.path)
            return refusal("Credential vending was requested, but no credentials are available")
        return found

    with proxied(scene.lake, handle) as url:
        scene.step(via=url)
        asked.clear()
        scene.step(f"--catalog-property=header.{DELEGATION}=", via=url)
        assert not asked
        scene.forget(scene.send())
        scene.refused(["AWS_ACCESS_KEY_ID", "refused to vend credentials"], via=url, env={"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""})


def test_a_catalog_that_needs_headers_and_extends_the_location(scene):
    """BigLake with credential vending. Its suffix is a folder, which SeaweedFS refuses, and its files are in GCS."""
    def handle(request):
        if not request.is_for_catalog:
            assert "x-goog-user-project" not in request.headers, request
            return request.forward()
        if request.headers["x-goog-user-project"] != "shop":
            return answer(403, error={"code": 403, "message": "the API requires a quota project", "status": "PERMISSION_DENIED"})
        if request.path == "/v1/config?warehouse=gs%3A%2F%2Flake":
            return answer(200, overrides={"prefix": "projects/1/catalogs/lake"})
        if "/tables" in request.path and request.headers[DELEGATION] != "vended-credentials":
            return refusal(f"{DELEGATION} header must be present")
        request.path = "/v1/" + request.path.removeprefix("/v1/projects/1/catalogs/lake/")
        if is_create(request):
            request.body = json.dumps(json.loads(request.body) | {"location": location}).encode()
            request.headers.replace_header("Content-Length", str(len(request.body)))
        return request.forward()

    location = f"s3://warehouse/kafka/{scene.name}-suffix"
    flags = ["--warehouse=gs://lake", "--location", location.removesuffix("-suffix")]
    with proxied(scene.lake, handle) as url:
        assert "header.x-goog-user-project" in scene.export(*flags, via=url, code=1)
        scene.step(*flags, "--catalog-property=header.x-goog-user-project=shop", via=url)
    assert all(task.file.file_path.startswith(location) for task in scene.table().scan().plan_files())


def test_vended_keys_that_expire_between_two_writes(scene):
    expired = [(400, b"<Error><Code>ExpiredToken</Code></Error>", {})]

    def handle(request):
        if request.method == "PUT" and "/snap-" in request.path and expired:
            return expired.pop()
        found = request.forward()
        if request.method == "GET" and "/tables/" in request.path and found[0] == 200:
            return answer(200, **json.loads(found[1]) | {"config": {"s3.access-key-id": "vended", "s3.secret-access-key": "vended-secret"}})
        return found

    with proxied(scene.lake, handle) as url:
        scene.step(via=url)
    assert not expired


def test_tokens_that_end_early(scene):
    """The file gets its next token only after the export has failed with the old one."""
    state, path = {"token": "t0", "status": 401, "refused": 0}, scene.lake.folder / "token"

    def handle(request):
        if request.path == "/v1/oauth/tokens":
            return answer(200, access_token=state["token"], expires_in=3600)
        if request.is_for_catalog:
            if request.headers["Authorization"] != f"Bearer {state['token']}":
                state["refused"] += 1
                return answer(state["status"])
            del request.headers["Authorization"]
        return request.forward()

    def until(process, is_reached):
        deadline = time.monotonic() + nodes.DEADLINE_S
        while not is_reached():
            assert process.poll() is None and time.monotonic() < deadline, process.poll() and process.stdout.read()
            time.sleep(0.05)

    def is_exported():
        return int(scene.table().current_snapshot().summary["total-records"]) == scene.count

    scene.step()
    for env, refusals in [({"THALWEG_CATALOG_CREDENTIAL": "me:secret"}, 1), ({"THALWEG_CATALOG_TOKEN_FILE": str(path)}, 2)]:
        path.write_text(state["token"] + "\n")
        with proxied(scene.lake, handle) as url, scene.started("--follow", "--interval=100ms", via=url, env=env) as process:
            scene.send()
            until(process, is_exported)
            for status in (401, 419):
                state.update(token=state["token"] + "0", status=status, refused=0)
                until(process, lambda refusals=refusals: state["refused"] >= refusals)
                path.write_text(state["token"])
                scene.send()
                until(process, is_exported)
    scene.check()
    path.write_text("hidden")
    state["status"] = 401
    with proxied(scene.lake, handle) as url:
        assert "hidden" not in scene.refused(["THALWEG_CATALOG_TOKEN_FILE"], "--follow", via=url, env={"THALWEG_CATALOG_TOKEN_FILE": str(path)})
