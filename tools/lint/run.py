#!/usr/bin/env python3
"""Runs ruff, mypy, ShellCheck, ESLint and actionlint on the files that exempt.txt does not list.

It also finds lines of Rust that have lost their indentation, which `cargo fmt --check` misses.

`make lint` installs the linters and runs this script. A linter that is not installed is skipped. The skip is printed
and appended to the file that SWARMER_SKIPPED names.
"""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from enum import Enum, auto
from pathlib import Path

CONFIG = Path(__file__).resolve().parent
ROOT = CONFIG.parent.parent
UNVERSIONED_DIRECTORIES = {".git", ".terraform", ".vagrant", "node_modules", "target"}


class Language(Enum):
    PYTHON = auto()
    SHELL = auto()
    TYPESCRIPT = auto()
    WORKFLOW = auto()
    RUST = auto()


SUFFIXES = {
    ".rs": Language.RUST,
    **dict.fromkeys([".py", ".pyi"], Language.PYTHON),
    **dict.fromkeys([".sh", ".bash"], Language.SHELL),
    **dict.fromkeys([".ts", ".tsx", ".mts", ".cts", ".js", ".jsx", ".mjs", ".cjs"], Language.TYPESCRIPT),
}
SHEBANGS = {
    re.compile(rb"#!.*\bpython[0-9.]*(\s|$)"): Language.PYTHON,
    re.compile(rb"#!.*\b(a|ba|da|k)?sh(\s|$)"): Language.SHELL,
}
# Comments, raw strings, strings and characters.
RUST_TEXT = re.compile(r"""//[^\n]*|/\*.*?\*/|\b[bc]?r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL)


def project_files() -> Iterator[Path]:
    """Lists the project's files, including uncommitted ones. A source archive has no Git data and is walked."""
    if (ROOT / ".git").exists():
        listing = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        yield from (Path(os.fsdecode(name)) for name in listing.split(b"\0") if name)
        return
    for directory, subdirectories, names in os.walk("."):
        subdirectories[:] = [name for name in subdirectories if name not in UNVERSIONED_DIRECTORIES]
        yield from (Path(directory, name) for name in names)


def language_of(path: Path) -> Language | None:
    if path.is_symlink() or not path.is_file():
        return None
    if path.parent == Path(".github/workflows") and path.suffix in (".yml", ".yaml"):
        return Language.WORKFLOW
    if path.suffix in SUFFIXES:
        return SUFFIXES[path.suffix]
    with path.open("rb") as file:
        first_line = file.readline(200)
    return next((language for shebang, language in SHEBANGS.items() if shebang.match(first_line)), None)


def files_to_lint() -> dict[Language, list[Path]]:
    """Groups the files by language. A file is exempt if exempt.txt lists its path or the hash of its content."""
    lines = (CONFIG / "exempt.txt").read_text().splitlines()
    entries = [line.split(maxsplit=1) for line in lines if line and not line.startswith("#")]
    exempt_hashes = {digest for digest, _ in entries}
    exempt_paths = {Path(name) for _, name in entries}
    files: dict[Language, list[Path]] = {language: [] for language in Language}
    for path in sorted(set(project_files()) - exempt_paths):
        language = language_of(path)
        if language and hashlib.sha256(path.read_bytes()).hexdigest() not in exempt_hashes:
            files[language].append(path)
    return files


def is_test_code(path: Path) -> bool:
    return "tests" in path.parts[:-1] or path.name.startswith("test_") or path.stem.endswith("_test")


def report_skip(linter: str) -> None:
    line = f"{linter}: skipped, because it is not installed (see the messages of tests/setup.sh lint)"
    print(line, flush=True)
    if skipped := os.environ.get("SWARMER_SKIPPED"):
        with open(skipped, "a") as file:
            print(line, file=file)


def run_linter(command: list[str], batches: list[list[Path]]) -> bool:
    """Runs the command once for each batch of files. Returns False if the linter found a problem."""
    linter = command[0]
    count = sum(map(len, batches))
    if count == 0:
        return True
    if shutil.which(linter) is None:
        report_skip(linter)
        return True
    start = time.monotonic()
    # The prefix keeps a name that starts with a dash from being read as an option.
    codes = [subprocess.call([*command, *(f"./{path}" for path in batch)]) for batch in batches]
    passed = not any(codes)
    result = "passed" if passed else "FAILED"
    print(f"{linter}: {result} (files: {count}, {time.monotonic() - start:.1f} s)", flush=True)
    return passed


def unindented_lines(source: str) -> Iterator[int]:
    """Lists the numbers of the lines of Rust that start in the first column although they are inside brackets."""
    code = RUST_TEXT.sub(lambda text: "_" + "\n " * text[0].count("\n"), source)
    depth = 0
    for number, line in enumerate(code.split("\n"), start=1):
        closed = len(line) - len(line.lstrip(")]}"))
        if line[:1].strip() and depth > closed:
            yield number
        depth += sum(map(line.count, "([{")) - sum(map(line.count, ")]}"))


def check_indentation(files: list[Path]) -> bool:
    """rustfmt silently skips an expression that has an overlong string. Returns False if a line is unindented."""
    found = [f"{path}:{number}" for path in files for number in unindented_lines(path.read_text(encoding="utf-8"))]
    for place in found:
        print(f"{place}: this line is not indented. Break or move the long string near it, and run `cargo fmt`.")
    print(f"indentation: {'FAILED' if found else 'passed'} (files: {len(files)})", flush=True)
    return not found


def main() -> int:
    os.chdir(ROOT)
    files = files_to_lint()
    typed = [path for path in files[Language.PYTHON] if not is_test_code(path)]
    # mypy rejects two modules with the same name, so it checks each directory separately.
    directories = sorted({path.parent for path in typed})
    typed_by_directory = [[path for path in typed if path.parent == directory] for directory in directories]
    results = [
        run_linter(["ruff", "check", "-q", "--no-cache", f"--config={CONFIG}/ruff.toml"], [files[Language.PYTHON]]),
        run_linter(["mypy", f"--config-file={CONFIG}/mypy.ini"], typed_by_directory),
        run_linter(["shellcheck", "--external-sources", "--source-path=SCRIPTDIR"], [files[Language.SHELL]]),
        run_linter(["eslint", "--max-warnings=0", "--config=agent/ui/eslint.config.mjs"], [files[Language.TYPESCRIPT]]),
        run_linter(["actionlint"], [files[Language.WORKFLOW]]),
        check_indentation([path for path in files[Language.RUST] if "third_party" not in path.parts]),
    ]
    if all(results):
        return 0
    print("Fix the problems above. If you moved and edited an exempt file, update its path in tools/lint/exempt.txt.")
    return 1


if __name__ == "__main__":
    sys.exit(main())
