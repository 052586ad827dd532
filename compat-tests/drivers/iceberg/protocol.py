"""The request loop of ../README.md, and the tagged values of ../../iceberg_model_test.go."""
import decimal
import json
import sys
import traceback


def untag(value):
    if isinstance(value, dict):
        return {k: untag(v) for k, v in value.items()}
    if isinstance(value, list):
        return [untag(v) for v in value]
    for tag, parse in (("hex:", bytes.fromhex), ("decimal:", decimal.Decimal), ("float:", float)):
        if isinstance(value, str) and value.startswith(tag):
            return parse(value.removeprefix(tag))
    return value


def serve(client, version, driver):
    """Calls the driver's method that each request names."""
    print(json.dumps({"ready": True, "client": client, "version": version}), flush=True)
    for line in sys.stdin.buffer:
        request = json.loads(line)
        response = {"id": request.pop("id")}
        try:
            response.update(getattr(driver, request.pop("op"))(**request) or {}, ok=True)
        except Exception:
            response["error"] = traceback.format_exc(limit=-4)
        print(json.dumps(response), flush=True)
