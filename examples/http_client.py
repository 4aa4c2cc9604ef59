"""A client over HTTP with retries and a watch, without packages. Each thread needs a CLIENT of its own."""
import base64, http.client, itertools, json, os, time, urllib.error, urllib.parse, urllib.request

SERVERS = ["http://127.0.0.1:7400"]  # name all of them
CLIENT, numbers = os.urandom(16).hex(), itertools.count(1)


def call(method, path, body=None):
    """Sends a request until it is answered. A write keeps its id, so that it runs once."""
    headers = {} if method == "GET" else {"x-keychaindb-request-id": f"{CLIENT}:{next(numbers)}"}
    data = None if body is None else json.dumps(body).encode()
    for attempt in range(10):
        url = SERVERS[attempt % len(SERVERS)] + path
        try:
            request = urllib.request.Request(url, data, headers, method=method)
            with urllib.request.urlopen(request, timeout=10) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 429:
                raise  # the request is wrong, or there is no such key: 404
        except (OSError, http.client.HTTPException):
            pass  # the server is gone: ask the next one
        time.sleep(min(0.1 * 2**attempt, 2))
    raise TimeoutError(f"{method} {path}: no answer; a write may have been applied")


def watch(prefix, revision):
    """Every change from this revision on. A lost connection leaves no gap."""
    for attempt in itertools.count():
        asked = urllib.parse.urlencode({"prefix": prefix, "revision": revision})
        try:
            with urllib.request.urlopen(f"{SERVERS[attempt % len(SERVERS)]}/v1/watch?{asked}") as lines:
                for line in lines:
                    told = json.loads(line)
                    if "changes" not in told:
                        break  # the server ends
                    yield from told["changes"]
                    revision = int(told["revision"]) + 1
        except urllib.error.HTTPError as error:
            if error.code < 500:
                raise
        except (OSError, ValueError, http.client.HTTPException):
            pass
        time.sleep(0.5)


written = call("PUT", "/v1/keys/colour", {"valueText": "red"})
print(base64.b64decode(call("GET", "/v1/keys/colour")["value"]).decode())
for change in watch("colour", int(written["revision"])):
    print("revision", change["revision"] == written["revision"])
    break
