#!/usr/bin/env python3
"""Prints the licence notices of all third-party code in the released programs.

The texts come from the files of each component. The script fails for a component whose licence text it cannot find.
`tests/setup.sh dist` installs the web UI's packages and Zig, whose files it reads.
"""

import html
import json
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
TARGETS = [f"{cpu}-{system}" for system in ("unknown-linux-gnu", "apple-darwin") for cpu in ("x86_64", "aarch64")]
LICENCE_FILE = re.compile(r"((un)?licen[cs]e|copying|copyright|notice)([-._].*)?", re.IGNORECASE)
RULE = "=" * 100
HEADER = """Third-party notices for Swarmer

Swarmer's own licences are in LICENSE-MIT and LICENSE-APACHE. Its programs for Linux and macOS contain code of the
components in this file, though no single program contains all of them. The components are unmodified, and their source
code is available at the given addresses. The first part lists the components, and the second has their licence texts.
"""


@dataclass
class Component:
    name: str
    licence: str
    source: str
    texts: list[str]
    authors: str = ""


def output_of(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, encoding="utf-8")


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def licence_texts(directory: Path) -> list[str]:
    """Includes subdirectories, because some crates keep the licences of borrowed code beside that code."""
    files = (path for path in sorted(directory.rglob("*")) if LICENCE_FILE.fullmatch(path.name))
    return [read(path) for path in files if path.is_file() and path.suffix != ".rs"]


def crates() -> Iterator[Component]:
    """Leaves out the project's own crates, and those that only run during the build."""
    tree = ["tree", "--locked", "--package=swarmer", "--edges=normal,no-proc-macro", "--prefix=none"]
    lines = output_of("cargo", *tree, *(f"--target={target}" for target in TARGETS)).splitlines()
    linked = {tuple(line.split()[:2]) for line in lines}
    platforms = (f"--filter-platform={target}" for target in TARGETS)
    packages = json.loads(output_of("cargo", "metadata", "--locked", "--format-version=1", *platforms))["packages"]
    for package in packages:
        if package["source"] is None or (package["name"], f"v{package['version']}") not in linked:
            continue
        licence = package["license"] or "see its licence text"
        texts = licence_texts(Path(package["manifest_path"]).parent)
        # Some crates are published without their licence files. The Apache License has no copyright line to fill in.
        if not texts and "Apache-2.0" in re.split(" OR |/", licence):
            texts = [read(ROOT / "LICENSE-APACHE")]
        name = f"{package['name']} {package['version']}"
        source = package["repository"] or f"the Rust crate {name}"
        yield Component(name, licence, source, texts, ", ".join(package["authors"]))


def web_ui_packages() -> Iterator[Component]:
    lock = json.loads(read(ROOT / "agent/ui/package-lock.json"))
    for path, package in lock["packages"].items():
        if path and not package.get("dev"):
            name = f"{path.rpartition('node_modules/')[2]} {package['version']}"
            texts = licence_texts(ROOT / "target/ui-packages" / path)
            yield Component(f"{name} (web UI)", package["license"], f"the npm package {name}", texts)


def toolchain() -> Iterator[Component]:
    """Rust links its standard library into every program, and Zig adds two runtime libraries on Linux."""
    page = Path(output_of("rustc", "--print=sysroot").strip(), "share/doc/rust/COPYRIGHT-library.html")
    text = html.unescape(re.sub(r"<[^>]*>", "", read(page).partition("<body>")[2]))
    text = re.sub(r"\s*\n\s*\n", "\n\n", text).strip()
    yield Component("The Rust standard library", "MIT OR Apache-2.0", "https://github.com/rust-lang/rust", [text])
    zig = Path(output_of("target/zig/bin/python", "-c", "import ziglang; print(ziglang.__path__[0])").strip())
    yield Component("Zig's compiler runtime", "MIT", "https://ziglang.org", [read(zig / "LICENSE")])
    unwind = licence_texts(zig / "lib/libunwind")
    yield Component("LLVM's libunwind", "Apache-2.0 WITH LLVM-exception", "https://llvm.org", unwind)


def render(components: list[Component]) -> Iterator[str]:
    """Prints a text that several components share only once."""
    texts: dict[str, tuple[int, str]] = {}
    yield HEADER
    for component in components:
        numbers = {texts.setdefault(" ".join(text.split()), (len(texts) + 1, text))[0] for text in component.texts}
        yield component.name
        yield f"  Licence: {component.licence}"
        yield f"  Texts:   {', '.join(map(str, sorted(numbers)))}"
        if component.authors:
            yield f"  Authors: {component.authors}"
        yield f"  Source:  {component.source}\n"
    for number, text in texts.values():
        yield f"{RULE}\nText {number}\n{RULE}\n\n{text}\n"


def main() -> int:
    components = [*crates(), *web_ui_packages(), *toolchain()]
    if missing := [component.name for component in components if not component.texts]:
        print(f"notices: no licence text was found for {', '.join(missing)}", file=sys.stderr)
        return 1
    sys.stdout.buffer.write("\n".join(render(components)).encode())
    return 0


if __name__ == "__main__":
    sys.exit(main())
