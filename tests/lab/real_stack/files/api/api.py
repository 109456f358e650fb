"""Stores sales in PostgreSQL, and announces each over MQTT. Like many small programs, it exits without its database."""
import signal
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

import psycopg2
from paho.mqtt import publish

VERSION = Path("/app/version").read_text()


def query(statement, *values):
    try:
        with database, database.cursor() as cursor:
            cursor.execute(statement, values)
            return cursor.fetchall() if cursor.description else []
    except psycopg2.Error as error:
        sys.exit(f"Cannot query the database: {error}")


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        sale = self.path.removeprefix("/api/sales/")
        query("insert into sales values (%s)", sale)
        publish.single("sales", sale, qos=1, hostname="broker")
        self.answer("stored")

    def do_GET(self):
        if self.path == "/api/version":
            self.answer(VERSION)
        else:
            self.answer(" ".join(str(sale) for (sale,) in query("select id from sales")))

    def answer(self, line):
        body = f"{line}\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_request(self, *_):
        pass


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
database = psycopg2.connect(host="db", user="postgres", connect_timeout=5)
query("create table if not exists sales (id bigint primary key)")
if VERSION == "broken":
    query("select missing_column from sales")
TCPServer.allow_reuse_address = True
TCPServer(("", 8000), Handler).serve_forever()
