"""Reads tables with PyIceberg. ../../iceberg_model_test.go describes the notation of types and values."""
import datetime
import decimal
import json
import math
import uuid

import duckdb
import pyiceberg
from pyiceberg import expressions, types
from pyiceberg.catalog import load_catalog

from protocol import serve, untag

EPOCH = datetime.datetime(1970, 1, 1)
COMPARISONS = {"=": expressions.EqualTo, "<": expressions.LessThan, ">=": expressions.GreaterThanOrEqual}


def describe(kind):
    if isinstance(kind, types.StructType):
        return {f.name: describe(f.field_type) for f in kind.fields}
    if isinstance(kind, types.ListType):
        return [describe(kind.element_type)]
    if isinstance(kind, types.MapType):
        return [describe(kind.key_type), describe(kind.value_type)]
    return str(kind)


def render(kind, value):
    if value is None:
        return None
    if isinstance(kind, types.StructType):
        return {f.name: render(f.field_type, value[f.name]) for f in kind.fields if value[f.name] is not None}
    if isinstance(kind, types.ListType):
        return [render(kind.element_type, v) for v in value]
    if isinstance(kind, types.MapType):
        return {k: render(kind.value_type, v) for k, v in value}
    if isinstance(value, datetime.time):
        value = datetime.datetime.combine(EPOCH, value)
    if isinstance(value, datetime.datetime):
        return (value - EPOCH.replace(tzinfo=value.tzinfo)) // datetime.timedelta(microseconds=1)
    if isinstance(value, datetime.date):
        return (value - EPOCH.date()).days
    if isinstance(value, bytes):
        return "hex:" + value.hex()
    if isinstance(value, decimal.Decimal):
        return f"decimal:{value:f}"
    if isinstance(value, float) and not math.isfinite(value):
        return "float:" + json.dumps(value)
    return str(value) if isinstance(value, uuid.UUID) else value


def expression(column, op, literal):
    if not column:
        return expressions.AlwaysTrue()
    if literal is None:
        return expressions.IsNull(column)
    if literal == "float:NaN":
        return expressions.IsNaN(column)
    return COMPARISONS[op](column, untag(literal))


class Reader:
    def open(self, uri, user, password):
        login = {"auth": {"type": "basic", "basic": {"username": user, "password": password}}} if user else {}
        self.catalog = load_catalog("streambus", uri=uri, **login)

    def tables(self):
        return {"tables": sorted(name[-1] for name in self.catalog.list_tables("default"))}

    def scan(self, table, where):
        loaded = self.catalog.load_table(("default", table))
        struct = loaded.schema().as_struct()
        scan = loaded.scan(expression(**where))
        return {
            "types": describe(struct),
            "transform": ",".join(str(f.transform) for f in loaded.spec().fields),
            "snapshots": len(loaded.snapshots()),
            "files": len(list(scan.plan_files())),
            "rows": [render(struct, row) for row in scan.to_arrow().to_pylist()],
        }

    def duckdb(self, table, query):
        connection = duckdb.connect(config={"autoinstall_known_extensions": False})
        self.catalog.load_table(("default", table)).scan().to_duckdb(table, connection)
        return {"rows": connection.sql(query).fetchall()}


if __name__ == "__main__":
    serve("python", pyiceberg.__version__, Reader())
