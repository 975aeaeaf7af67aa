"""Clusters that the modules of earlier releases made, and what today's modules do with them.

Made with: git archive COMMIT ':(glob)terraform/**/*.tf' ':(glob)terraform/**/servers.yml' | xz -9e >vVERSION.tar.xz
The commit of 0.1.0 is cb765d3, and that of 0.8.0 is 5a4d8d0f."""

import shutil
import tarfile
from copy import copy
from pathlib import Path

from project import Project, Tree, actions
from timeline import equal


def released_modules(tree: Tree, version: str) -> Tree:
    """The same tree with the modules and examples of that version."""
    old = copy(tree)
    old.folder = tree.folder / f"v{version}"
    with tarfile.open(Path(__file__).with_name(f"v{version}.tar.xz")) as archive:
        archive.extractall(old.folder)
    return old


def take_over(old: Project, new: Project) -> None:
    """Gives a cluster to a newer copy of its root module."""
    shutil.copy(old.folder / "terraform.tfstate", new.folder)


def expect_kept(project: Project, lost: str) -> None:
    """The plan renames nothing, and replaces or destroys nothing, but for addresses with a beginning of which the
    simulator loses attributes."""
    plan = project.plan()[1]
    gone = {address for address, done in actions(plan).items() if "delete" in done and not address.startswith(lost)}
    equal(gone, set(), "resources that the plan replaces or destroys")
    changes = {one["address"]: one["change"] for one in plan["resource_changes"]}
    renamed = {address for address, one in changes.items() if one["before"] and one["after"] and one["before"].get("name") != one["after"].get("name")}
    equal(renamed, set(), "resources that get another name")
