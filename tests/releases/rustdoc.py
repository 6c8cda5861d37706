"""Runs rustdoc on the library crates with the files that a check has left. `cargo doc` would check them all again."""

import json
import os
import subprocess
import sys
from pathlib import Path

# The command of `make verify`. With other arguments, Cargo would check again.
CLIPPY = ["clippy", "--workspace", "--all-targets", "--features", "thalweg-sim/mutants", "--", "-D", "warnings"]
# These hold tests, or stand in for a dependency.
NOT_LIBRARIES = ("tests", "benches")
FLAGS = ["-Zunstable-options", "--output-format=json", "--document-private-items", "--document-hidden-items", "--cap-lints=allow"]


def describe_workspace(source: Path, check: list[str]) -> list[dict]:
    """Rustdoc's JSON of each library."""
    libraries = commands(source, check).values()
    return [json.loads(run([*words, *FLAGS, "--output=-"], source, RUSTC_BOOTSTRAP="1", **variables)) for words, variables in libraries]


def commands(source: Path, check: list[str]) -> dict[str, tuple[list[str], dict[str, str]]]:
    """Rustdoc's command and variables by package. `check` is a Cargo subcommand with its arguments. It must check every library."""
    output = run(["cargo", check[0], "--locked", "--message-format=json-render-diagnostics", *check[1:]], source)
    artifacts, out_dirs = {}, {}
    for message in map(json.loads, output.splitlines()):
        if message["reason"] == "build-script-executed":
            out_dirs[message["package_id"]] = message["out_dir"]
        elif message["reason"] == "compiler-artifact" and is_checked_library(message):
            artifacts[message["package_id"]] = message
    host = run(["rustc", "--print=host-tuple"], source).strip()
    metadata = json.loads(run(["cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"], source))
    packages = {package["id"]: package for package in metadata["packages"]}
    found = {}
    for node in metadata["resolve"]["nodes"]:
        package, artifact = packages[node["id"]], artifacts.get(node["id"])
        if package["source"] or not artifact or not has_api(source, Path(artifact["target"]["src_path"])):
            continue
        target = artifact["target"]
        words = ["rustdoc", target["src_path"], f"--crate-name={target['name']}", f"--edition={target['edition']}", "--crate-type=lib"]
        words.append(f"-Ldependency={Path(artifact['filenames'][0]).parent}")
        for dependency in node["deps"]:
            if dependency["pkg"] in artifacts and any(use["kind"] is None for use in dependency["dep_kinds"]):
                words.append(f"--extern={dependency['name']}={artifacts[dependency['pkg']]['filenames'][0]}")
        variables = {"CARGO_PKG_VERSION": package["version"], "OUT_DIR": out_dirs.get(node["id"], "")}
        found[package["name"]] = words, variables
    return found


def is_checked_library(artifact: dict) -> bool:
    """A dependency of a build script or of a macro also has a compiled copy, which the product does not use."""
    is_library = {"lib", "rlib", "proc-macro"} & set(artifact["target"]["kind"])
    return bool(is_library) and not artifact["profile"]["test"] and not any(name.endswith(".rlib") for name in artifact["filenames"])


def has_api(source: Path, root_file: Path) -> bool:
    is_hidden = "#![doc(hidden)]" in root_file.read_text().splitlines()
    return not is_hidden and not any(root_file.is_relative_to(source / folder) for folder in NOT_LIBRARIES)


def run(words: list[str], folder: Path, **variables: str) -> str:
    done = subprocess.run(words, cwd=folder, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(words[:2])} failed")
    return done.stdout
