"""Copies the manifests of this release into an installation's folder, or merges them with the operator's changes there.

The folder has `manifests`, which the operator edits, and `.shipped`, the same files as the last release had them. The
difference between the two is what a merge keeps.
"""

import dataclasses
import subprocess
import tempfile
import textwrap
from pathlib import Path

HERE = Path(__file__).resolve().parent
EDITED = "manifests"
SHIPPED = ".shipped"
RULES = "---\napiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata:\n  name: securanet-{}\nspec:\n{}"
CONFLICT = b"<<<<<<< yours"

# The content of files by their path in a folder.
Files = dict[str, bytes]


class Refusal(Exception):
    """The folder cannot be updated, and was not changed."""


def read(folder: Path) -> Files:
    """Git on Windows may have changed the line ends, which is no change of the operator."""
    paths = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes().replace(b"\r\n", b"\n") for path in paths}


def replace(folder: Path, old: Files, new: Files) -> None:
    for name in old.keys() - new.keys():
        (folder / name).unlink()
    for name, content in new.items():
        if old.get(name) != content:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)


def of_release() -> Files:
    """The manifests with the alerts and the dashboards: Kustomize reads no file outside a component's folder."""
    parts = ["base", "components", "overlays", "sites"]
    files = {f"{part}/{name}": content for part in parts for name, content in read(HERE / part).items()}
    rules = sorted((HERE.parent / "prometheus").glob("*.rules.yaml"))
    objects = (RULES.format(file.name.split(".")[0], textwrap.indent(file.read_text("utf-8"), "  ")) for file in rules)
    files["components/monitoring/rules.yaml"] = "".join(objects).encode()
    files["components/monitoring/kustomization.yaml"] += b"  - rules.yaml\n"
    for file in sorted((HERE.parent / "grafana").glob("*.json")):
        # The sidecar writes the dashboards of all namespaces into one folder, so the key must be unique.
        entry = f"  - {{name: dashboard-{file.stem}, files: [securanet-{file.name}={file.name}]}}\n"
        files[f"components/dashboards/{file.name}"] = file.read_bytes()
        files["components/dashboards/kustomization.yaml"] += entry.encode()
    return files


def install(folder: Path) -> None:
    files = of_release()
    for copy in [EDITED, SHIPPED]:
        replace(folder / copy, {}, files)


def merge_lines(yours: bytes, old: bytes, new: bytes) -> bytes:
    """Both changes to a file, with git's markers where they touch the same lines."""
    with tempfile.TemporaryDirectory() as work:
        versions = {"yours": yours, "previous release": old, "this release": new}
        replace(Path(work), {}, versions)
        done = subprocess.run(
            ["git", "merge-file", "--stdout", *versions], cwd=work, stdout=subprocess.PIPE, check=False
        )
    # Up to 127, the status is the number of conflicts.
    if not 0 <= done.returncode <= 127:
        raise Refusal("git merge-file failed; nothing was changed")
    return done.stdout


@dataclasses.dataclass
class Merge:
    """The new content of both copies, and what the operator must know about it."""

    edited: Files
    shipped: Files
    notes: list[str]

    @property
    def conflicts(self) -> list[str]:
        """The files with markers, also those of an earlier merge."""
        return [f"{EDITED}/{name}" for name, content in sorted(self.edited.items()) if CONFLICT in content]

    def write(self, folder: Path) -> None:
        """In this order, a merge that was interrupted can be repeated."""
        replace(folder / EDITED, read(folder / EDITED), self.edited)
        replace(folder / SHIPPED, read(folder / SHIPPED), self.shipped)


def merge(folder: Path) -> Merge:
    """Decides for each file, and changes none."""
    edited = read(folder / EDITED)
    shipped = read(folder / SHIPPED)
    if not edited:
        raise Refusal(f"{folder} has no folder {EDITED}: name the folder that `configure` has written")
    if not shipped:
        raise Refusal(
            f"{folder / SHIPPED} is missing, so your changes cannot be told from those of the release; nothing was "
            "changed. Run the `configure` that has written the folder again, with a new folder and only --hostname and "
            f"--image, and copy the folder {EDITED} from there to {folder / SHIPPED}"
        )
    result = Merge(edited, of_release(), [])
    for name in sorted(shipped.keys() | result.shipped.keys()):
        yours = edited.get(name)
        old = shipped.get(name)
        new = result.shipped.get(name)
        if new in (old, yours):
            continue
        if yours is None and old is not None:
            result.notes.append(f"{EDITED}/{name}: this release changes it, but you have deleted it")
        elif new is None and yours != old:
            result.notes.append(
                f"{EDITED}/{name}: this release no longer has it; it stays, because you have changed it"
            )
        elif new is None:
            del edited[name]
        elif yours is None or yours == old:
            edited[name] = new
        else:
            edited[name] = merge_lines(yours, old or b"", new)
            result.notes.append(f"{EDITED}/{name}: merged with your changes")
    return result
