"""Writes a container image as an archive in the OCI image layout.

The same files give the same bytes: names are sorted, times fixed, owners numeric. The archive also has the manifest.json
that Docker before release 25 reads.
"""
import dataclasses
import gzip
import hashlib
import io
import json
import pathlib
import tarfile


@dataclasses.dataclass(frozen=True)
class File:
    """What is at a path of the image: a file with this content, a symbolic link, or a folder."""

    content: bytes | None = None
    link: str | None = None
    mode: int = 0o644
    owner: int = 0
    group: int = 0

    def header(self, path):
        header = tarfile.TarInfo(path)
        header.mode, header.uid, header.gid = self.mode, self.owner, self.group
        if self.link is not None:
            header.type, header.linkname, header.mode = tarfile.SYMTYPE, self.link, 0o777
        elif self.content is None:
            header.type = tarfile.DIRTYPE
        else:
            header.size = len(self.content)
        return header


def folder(mode=0o755, owner=0):
    return File(mode=mode, owner=owner, group=owner)


def tar(files):
    """A tar archive of the files by path; it contains their parent folders too."""
    parents = {str(parent) for path in files for parent in pathlib.PurePath(path).parents} - {"."}
    files = {parent: folder() for parent in parents} | files
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", format=tarfile.GNU_FORMAT) as out:
        for path, file in sorted(files.items()):
            out.addfile(file.header(path), None if file.content is None else io.BytesIO(file.content))
    return archive.getvalue()


class Image:
    """An image to which layers are added."""

    def __init__(self, architecture, created):
        self.platform = {"architecture": architecture, "os": "linux"}
        self.created = created
        self.blobs = {}
        self.layers = []
        self.differences = []

    def blob(self, kind, content):
        digest = hashlib.sha256(content).hexdigest()
        self.blobs[f"blobs/sha256/{digest}"] = File(content)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    def add_layer(self, files):
        layer = tar(files)
        self.differences.append("sha256:" + hashlib.sha256(layer).hexdigest())
        self.layers.append(self.blob("layer.v1.tar+gzip", gzip.compress(layer, 6, mtime=0)))

    def write(self, path, name, config):
        """Writes the archive with the image's name and the settings of its containers, and gives its digest."""
        config = self.platform | {
            "created": self.created,
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": self.differences},
        }
        config = self.blob("config.v1+json", as_json(config))
        manifest = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json"}
        manifest = self.blob("manifest.v1+json", as_json(manifest | {"config": config, "layers": self.layers}))
        # Podman reads the first name, containerd and Docker the second.
        names = {"org.opencontainers.image.ref.name": name, "io.containerd.image.name": name}
        index = {"schemaVersion": 2, "manifests": [manifest | {"platform": self.platform, "annotations": names}]}
        file_of = lambda blob: "blobs/" + blob["digest"].replace(":", "/")
        docker = [{"Config": file_of(config), "RepoTags": [name], "Layers": [file_of(layer) for layer in self.layers]}]
        layout = {
            "oci-layout": File(as_json({"imageLayoutVersion": "1.0.0"})),
            "index.json": File(as_json(index)),
            "manifest.json": File(as_json(docker)),
        }
        path.write_bytes(tar(layout | self.blobs))
        return manifest["digest"]


def as_json(value):
    return json.dumps(value, indent=1, sort_keys=True).encode()
