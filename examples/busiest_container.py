#!/usr/bin/env python3
"""Finds the container that uses the most CPU on an access rule's devices, prints its log, and can restart it.

It needs only Python's standard library, and takes every path from the API's OpenAPI document. The rule needs the role
help-desk. Each device measures for a second, so this suits a region, and not thousands of devices.

    busiest_container.py https://nats.example.com/api/v1/openapi.json --ca fleet-ca.pem --token-file north-bot.token
"""
import argparse
import json
import ssl
import sys
import time
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote, urlencode, urljoin
from urllib.request import Request, urlopen

# The restart of a container can take three minutes.
TIMEOUT_SECONDS = 200


class ApiError(Exception):
    """An error that the API has answered with."""

    def __init__(self, response):
        error = json.load(response)
        super().__init__(f"{error['code']}: {error['message']}")
        self.status = response.code


class Api:
    """Calls the operations of an OpenAPI document by their ids."""

    def __init__(self, document_url, ca_file, token):
        self.document_url = document_url
        self.tls = ssl.create_default_context(cafile=ca_file)
        self.headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        self.operations = {
            operation["operationId"]: (method.upper(), path, operation)
            for path, methods in self.send(Request(document_url))["paths"].items()
            for method, operation in methods.items()
        }

    def call(self, operation_id, **values):
        """Puts each value where the document wants it: into the path, the query or the body."""
        method, path, operation = self.operations[operation_id]
        places = {parameter["name"]: parameter["in"] for parameter in operation["parameters"]}
        parts = {"path": {}, "query": {}, "body": {}}
        for name, value in values.items():
            parts[places.get(name, "body")][name] = value
        path = path.format_map({name: quote(value, safe="") for name, value in parts["path"].items()})
        url = urljoin(self.document_url, f"{path}?{urlencode(parts['query'])}")
        body = json.dumps(parts["body"]).encode() if "requestBody" in operation else None
        return self.send(Request(url, body, self.headers, method=method))

    def send(self, request):
        while True:
            try:
                with urlopen(request, timeout=TIMEOUT_SECONDS, context=self.tls) as response:
                    return json.load(response)
            except HTTPError as response:
                if response.code != 429:
                    raise ApiError(response) from None
                time.sleep(int(response.headers["Retry-After"]))


def list_devices(api):
    page = api.call("listDevices")
    yield from page["items"]
    while "next" in page:
        page = api.call("listDevices", after=page["next"])
        yield from page["items"]


def measure_containers(api):
    """Yields the CPU use, the device and the container, for each container that could be measured."""
    for device in list_devices(api):
        print(f"{device['name']} is {device['health']}")
        if device["liveness"] != "Online":
            continue
        try:
            usage = api.call("getDeviceUsage", name=device["name"])
        except ApiError as error:
            # These statuses concern only this device. With 404, it has left the region since it was listed.
            if error.status not in (404, 409, 502):
                raise
            print(f"Skipping {device['name']}: {error}", file=sys.stderr)
            continue
        for container in usage["containers"]:
            if "cpuMillicores" in container:
                yield container["cpuMillicores"], device["name"], container["deployment"], container["name"]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("document_url", help="the address of the OpenAPI document")
    parser.add_argument("--ca", help="the fleet's CA certificate; default: the system's CAs")
    parser.add_argument("--token-file", type=Path, required=True, help="the file with the API token")
    parser.add_argument("--restart", action="store_true", help="restart the container after printing its log")
    arguments = parser.parse_args()
    api = Api(arguments.document_url, arguments.ca, arguments.token_file.read_text().strip())

    busiest = max(measure_containers(api), default=None)
    if busiest is None:
        sys.exit("No container could be measured")
    millicores, device, deployment, container = busiest
    print(f"{deployment}/{container} on {device} uses {millicores / 10:.0f}% of a core")
    target = {"name": device, "deployment": deployment, "container": container}
    for line in api.call("getDeviceLogs", tail=20, **target)["lines"]:
        print(line["at"], line["text"])
    if arguments.restart:
        result = api.call("restartContainer", **target)
        print("Restarted" if container in result["restarted"] else "The device will start it again by itself")


if __name__ == "__main__":
    try:
        main()
    except (ApiError, OSError) as error:
        sys.exit(str(error))
