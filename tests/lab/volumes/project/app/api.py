"""Stores each sale in PostgreSQL, in Redis and in a file beside this program. It exits if one of them fails."""
import json
import os
import signal
import socket
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

import psycopg2

APP = Path("/app")
VERSION = (APP / "version").read_text()
# Only the migration of version 2 creates the view.
TABLE = "sales" if VERSION == "1" else "checked_sales"


def query(statement, *values):
    with database, database.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchall() if cursor.description else []


def redis(command):
    with socket.create_connection(("redis", 6379), timeout=10) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        lines = connection.makefile().read().splitlines()
    if not lines or lines[0].startswith("-"):
        sys.exit(f"Cannot query Redis: {lines}")
    return lines


def write(path, mode, text):
    with path.open(mode) as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def stores():
    return {
        "db": [sale for (sale,) in query(f"select id from {TABLE}")],
        "redis": [int(line) for line in redis("SMEMBERS sales") if line.isdigit()],
        "file": [int(line) for line in (APP / "sales").read_text().split() if line.isdigit()],
    }


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        folder, name = self.path.rsplit("/", 1)
        if folder == "/api/sales":
            query(f"insert into {TABLE} values (%s)", name)
            redis(f"SADD sales {name}")
            # A full disk can cut a line, so each sale begins a new one.
            write(APP / "sales", "a", f"\n{name}")
        else:
            write(APP / name, "w", self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.answer("stored")

    def do_GET(self):
        if self.path == "/api/version":
            self.answer(VERSION)
        elif self.path == "/api/stores":
            self.answer(json.dumps(stores()))
        elif self.path == "/api/sales":
            self.answer(" ".join(map(str, set.intersection(*map(set, stores().values())))))
        else:
            # The answer has the file's content, and then that of each saved edit.
            name = self.path.removeprefix("/files/")
            paths = [*APP.glob(name), *Path("/.saved-edits").glob(f"*/*/{name}")]
            self.answer(json.dumps([path.read_text() for path in paths]))

    def answer(self, line):
        body = f"{line}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, *_):
        pass


class Server(TCPServer):
    allow_reuse_address = True

    def handle_error(self, *_):
        raise


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
database = psycopg2.connect(host="db", user="postgres", connect_timeout=5)
write(APP / "sales", "a", "")
Server(("", 8000), Handler).serve_forever()
