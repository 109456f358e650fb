"""Stores sales in PostgreSQL, and announces each over MQTT. Like many small programs, it exits without its database."""
import signal
import sys
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

import psycopg2
from paho.mqtt import publish

VERSION = Path("/app/version").read_text()
PAYMENT_SECONDS = 50
PAYING = Path("/tmp/paying")
is_stopping = False


def stop(*_):
    """Lets a payment finish first. As with many servers, a second signal ends the program at once."""
    global is_stopping
    if is_stopping or not PAYING.exists():
        sys.exit()
    is_stopping = True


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

    def do_POST(self):
        PAYING.touch()
        time.sleep(PAYMENT_SECONDS)
        self.do_PUT()
        PAYING.unlink()
        if is_stopping:
            sys.exit()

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


PAYING.unlink(missing_ok=True)
signal.signal(signal.SIGTERM, stop)
database = psycopg2.connect(host="db", user="postgres", connect_timeout=5)
query("create table if not exists sales (id bigint primary key)")
if VERSION == "broken":
    query("select missing_column from sales")
TCPServer.allow_reuse_address = True
TCPServer(("", 8000), Handler).serve_forever()
