"""SeaweedFS, by default on loopback: an S3 store with an Iceberg REST catalog."""

import json
import os
import time
from pathlib import Path

import requests
from pyiceberg.catalog.rest import RestCatalog

from tests.harness import nodes

KEY, SECRET, REGION, BUCKET = "tables-key", "tables-secret", "us-east-1", "warehouse"
SERVERS = ("master", "volume", "filer", "s3")


class Lake:
    """`flags` and `env` are for `thalweg export`, and `catalog` is PyIceberg's client. `run` sets WEED_BIN."""

    def __init__(self, folder: Path | str, host: str = "127.0.0.1") -> None:
        self.folder, self.host = Path(folder) / "lake", host
        names = [f"{server}.port{kind}" for server in SERVERS for kind in ("", ".grpc")]
        self.ports = dict(zip([*names, "s3.port.iceberg"], nodes.free_ports(9), strict=True))
        self.url, self.store = (f"http://{host}:{self.ports[name]}" for name in ("s3.port.iceberg", "s3.port"))
        self.flags = ["--catalog", self.url]
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "THALWEG_CATALOG"))}
        self.env["AWS_EC2_METADATA_DISABLED"] = "true"
        self.server_env = dict(self.env)
        self.env |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION, "AWS_ENDPOINT_URL": self.store}

    def __enter__(self) -> "Lake":
        self.folder.mkdir(parents=True)
        keys = [{"accessKey": KEY, "secretKey": SECRET}, {"accessKey": "vended", "secretKey": "vended-secret"}]
        # The catalog's clients do not log in.
        users = [{"name": "admin", "credentials": keys, "actions": ["Admin"]}, {"name": "anonymous", "actions": ["Admin"]}]
        (self.folder / "users.json").write_text(json.dumps({"identities": users}))
        line = [os.environ["WEED_BIN"], "server", f"-ip={self.host}", f"-ip.bind={self.host}", "-master.telemetry=false", "-s3", "-dir=."]
        line += ["-s3.config=users.json", "-master.peers=none", "-volume.max=100", "-master.volumeSizeLimitMB=1024", "-volume.minFreeSpace=100MiB"]
        line += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", *(f"-{name}={port}" for name, port in self.ports.items())]
        self.process = nodes.spawn(line, self.folder / "log", cwd=self.folder, env=self.server_env)
        try:
            self.create_bucket()
            files = {"s3.endpoint": self.store, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET, "s3.region": REGION}
            self.catalog = RestCatalog("lake", uri=self.url, **files)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        # No flag moves these sockets.
        for server in SERVERS:
            Path(f"/tmp/seaweedfs-{server}-grpc-{self.ports[f'{server}.port.grpc']}.sock").unlink(missing_ok=True)

    def create_bucket(self) -> None:
        deadline = time.monotonic() + 120
        headers = {"X-Amz-Target": "S3Tables.CreateTableBucket", "Content-Type": "application/x-amz-json-1.1"}
        while True:
            try:
                requests.get(f"{self.url}/v1/config", timeout=30)
                requests.post(self.store, json.dumps({"name": BUCKET}), headers=headers, timeout=30).raise_for_status()
                return
            except requests.ConnectionError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError("SeaweedFS did not start:\n" + (self.folder / "log").read_text()[-3000:]) from None
                time.sleep(0.2)
