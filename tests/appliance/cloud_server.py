"""cloud_server.py ADDRESS PORT PEM: an object store that answers as Azure's and Google's do, as far as pgBackRest asks. It keeps all files in memory."""

from __future__ import annotations

import base64
import hashlib
import json
import ssl
import sys
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit
from xml.etree import ElementTree
from xml.sax.saxutils import escape

AZURE = "/a/container/"
GOOGLE = "/storage/v1/b/bucket/o"
files: dict[str, tuple[bytes, float]] = {}  # name with the store in front -> content and time
parts: dict[str, bytes] = {}  # blocks of a file whose upload is not complete


def listed(prefix: str) -> tuple[list[str], list[str]]:
    """Return the files and the folders directly below the prefix."""
    names = [name for name in sorted(files) if name.startswith(prefix)]
    folders = {
        prefix + name[len(prefix) :].split("/")[0] + "/"
        for name in names
        if "/" in name[len(prefix) :]
    }
    return [name for name in names if "/" not in name[len(prefix) :]], sorted(folders)


class Store(BaseHTTPRequestHandler):
    """Answers one request."""

    protocol_version = "HTTP/1.1"

    def answer(self, status: int, body: bytes | str = b"", **headers: str) -> None:
        """Send the whole answer."""
        data = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", headers.pop("size", str(len(data))))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(data)

    def content(self, name: str) -> None:
        """Send a file, or the part of it that the request wants."""
        data = files[name][0]
        wanted = self.headers.get("Range") or self.headers.get("x-ms-range")
        if wanted:
            first, last = wanted.removeprefix("bytes=").split("-")
            return self.answer(206, data[int(first) : int(last) + 1 if last else None])
        return self.answer(200, data)

    def handle_request(self) -> None:
        """Serve all methods."""
        url = urlsplit(self.path)
        path = unquote(url.path)
        query = {
            name: values[0] for name, values in parse_qs(url.query, keep_blank_values=True).items()
        }
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        if path == "/token":
            return self.answer(
                200,
                json.dumps({"access_token": "token", "token_type": "Bearer", "expires_in": 3600}),
            )
        if not self.headers.get("Authorization") and "sig" not in query:
            return self.answer(403)
        if path.startswith(("/upload" + GOOGLE, GOOGLE)):
            return self.google(path, query, body)
        return self.azure(path, query, body)

    def azure(self, path: str, query: dict[str, str], body: bytes) -> None:
        """Serve Azure's interface."""
        if query.get("comp") == "list":
            found, folders = listed(AZURE + query.get("prefix", ""))
            items = "".join(
                f"<Blob><Name>{escape(name[len(AZURE):])}</Name><Properties><Last-Modified>{formatdate(files[name][1], usegmt=True)}</Last-Modified>"
                f"<Content-Length>{len(files[name][0])}</Content-Length></Properties></Blob>"
                for name in found
            ) + "".join(
                f"<BlobPrefix><Name>{escape(name[len(AZURE):])}</Name></BlobPrefix>"
                for name in folders
            )
            return self.answer(
                200,
                f"<?xml version='1.0'?><EnumerationResults><Blobs>{items}</Blobs><NextMarker/></EnumerationResults>",
            )
        if self.command == "PUT":
            if query.get("comp") == "block":
                parts[path + query["blockid"]] = body
            elif query.get("comp") == "blocklist":
                names = [element.text or "" for element in ElementTree.fromstring(body)]
                files[path] = (b"".join(parts.pop(path + name) for name in names), time.time())
            else:
                files[path] = (body, time.time())
            return self.answer(201)
        if path not in files:
            return self.answer(404)
        if self.command == "DELETE":
            del files[path]
            return self.answer(202)
        if self.command == "HEAD":
            return self.answer(
                200,
                size=str(len(files[path][0])),
                Last_Modified=formatdate(files[path][1], usegmt=True),
            )
        return self.content(path)

    def google(self, path: str, query: dict[str, str], body: bytes) -> None:
        """Serve Google's interface."""

        def about(name: str) -> dict[str, str]:
            data, changed = files[name]
            updated = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(changed))
            md5 = base64.b64encode(hashlib.md5(data).digest()).decode()
            return {
                "name": name[len(GOOGLE) + 1 :],
                "size": str(len(data)),
                "updated": updated,
                "md5Hash": md5,
            }

        if path.startswith("/upload"):
            name = f"{GOOGLE}/{query['name']}"
            if query["uploadType"] == "resumable" and "upload_id" not in query:
                parts[name] = b""
                return self.answer(200, X_GUploader_UploadID="1")
            whole = parts.pop(name, b"") + body
            if (self.headers.get("Content-Range") or "").endswith("/*"):
                parts[name] = whole
                return self.answer(308)
            files[name] = (whole, time.time())
            return self.answer(200, json.dumps(about(name)))
        if path == GOOGLE:
            found, folders = listed(f"{GOOGLE}/{query.get('prefix', '')}")
            return self.answer(
                200,
                json.dumps(
                    {
                        "items": [about(name) for name in found],
                        "prefixes": [name[len(GOOGLE) + 1 :] for name in folders],
                    }
                ),
            )
        if path not in files:
            return self.answer(404)
        if self.command == "DELETE":
            del files[path]
            return self.answer(204)
        return (
            self.content(path)
            if query.get("alt") == "media"
            else self.answer(200, json.dumps(about(path)))
        )

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = handle_request


if __name__ == "__main__":
    server = ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Store)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[3])
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()
